import { stringify } from 'smol-toml'
import { withoutPassword } from '../../../base/core/secret-text.ts'

/**
 * Keys whose string values are safe to show. This is an allowlist because plugins can store credentials
 * under any key, including arguments and environment variables.
 */
const safeKeys =
  /^(?:root|state|temp|imports|required_plugins|disabled_plugins|address|path|platforms?|config_path|snapshotter|default_runtime_name|runtime_type|runtime_engine|runtime_root|BinaryName|sandbox_image|sandbox|bin_dirs?|conf_dir|endpoint|ca_file|cert_file|key_file|content_path|image_pull_progress_timeout|exec_path|type|differ|level|format)$/
/** Every value under these tables is redacted. */
const closed = /^(?:auth|headers?)$/
/** A long key that contains digits may be a misplaced secret. */
const secretPattern = /^(?=.*\d)[\w+/=-]{20,}$/
const hidden = '…'

/** Serializes the containerd configuration without comments, redacting all strings not known to be safe. */
export function redactContainerdConfig(content: Readonly<Record<string, unknown>>): string {
  return stringify(redactTable(content, false))
}

function redactTable(table: object, isSensitive: boolean): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(table).map(([key, value]) => [
      secretPattern.test(key) ? hidden : withoutPassword(key),
      redactValue(key, value, isSensitive || closed.test(key)),
    ]),
  )
}

function redactValue(key: string, value: unknown, isSensitive: boolean): unknown {
  if (Array.isArray(value)) return value.map((item) => redactValue(key, item, isSensitive))
  if (value instanceof Date) return hidden
  if (typeof value === 'object' && value !== null) return redactTable(value, isSensitive)
  if (isSensitive) return hidden
  if (typeof value !== 'string') return value
  return safeKeys.test(key) ? withoutPassword(value) : value === '' ? '' : hidden
}
