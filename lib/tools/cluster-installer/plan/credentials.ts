// Finds credentials in chart values, so that neither a plan nor a directory for Git contains one.

import { isObject } from '../../../base/core/is-object.ts'
import { withoutPassword, withoutSecrets } from '../../../base/core/secret-text.ts'
import type { ChartValues } from './values.ts'

const hidden = '[hidden]'
const secretKey = /^(?:auth|token|password)$/i
const secretVariable = /pass|pwd|secret|token|key|credential|auth/i
const pathVariable = /_(?:file|dir|path)$/i
const proxyVariable = /^(?:https?|all)_proxy$/i
/** An address without user information, or a reference to another variable. */
const plainProxy = /^(?:\w+:\/\/[^@]+|[^@]+[.:][^@]+|\$\(\w+\))$/
const userInformation = /(?::\/\/|^[^\s/@:]+:)\S*@(?!sha256:)/

export interface RedactedValues {
  readonly values: ChartValues
  /** Where credentials were hidden, such as `extraEnv[0].value`. */
  readonly paths: readonly string[]
}

/** Hides registry credentials, user information in URLs, private keys, and variables whose names suggest a secret. */
export function redactValues(values: ChartValues): RedactedValues {
  const paths: string[] = []
  function visit(value: unknown, path: string, isSecret = false): unknown {
    if (Array.isArray(value)) return value.map((item, index) => visit(item, `${path}[${index}]`, isSecret))
    if (isObject(value)) {
      const entries = Object.entries(value).map(([key, item]) => {
        const holdsSecret = isSecret || secretKey.test(key) || (key === 'value' && isSecretVariable(value))
        return [key, visit(item, path === '' ? key : `${path}.${key}`, holdsSecret)]
      })
      return Object.fromEntries(entries)
    }
    if (value === undefined || value === null || value === '') return value
    const shown = isSecret ? hidden : typeof value === 'string' ? redactText(value) : value
    if (shown !== value) paths.push(path)
    return shown
  }
  return { values: visit(values, '') as ChartValues, paths }
}

function redactText(text: string): string {
  return withoutSecrets(userInformation.test(text) ? withoutPassword(text) : text)
}

function isSecretVariable({ name, value }: Readonly<Record<string, unknown>>): boolean {
  if (typeof name !== 'string') return false
  if (proxyVariable.test(name)) return !plainProxy.test(String(value))
  return secretVariable.test(name) && !pathVariable.test(name)
}
