import { anchorHolders, type Schema } from './schema-parts.ts'

/** The file after schema validation. An empty YAML value, as in `docker.io:`, is null. */
export interface RegistriesDocument {
  readonly mirrors?: Readonly<Record<string, MirrorDocument | null>> | null
  readonly configs?: Readonly<Record<string, HostDocument | null>> | null
}

export interface HostDocument {
  readonly auth?: {
    readonly username?: string | null
    readonly password?: string | null
    readonly auth?: string | null
    readonly identity_token?: string | null
  } | null
  readonly tls?: {
    readonly ca_file?: string | null
    readonly cert_file?: string | null
    readonly key_file?: string | null
    readonly insecure_skip_verify?: boolean | null
  } | null
}

export interface MirrorDocument {
  /** Invalid items are replaced by null. */
  readonly endpoint?: string | readonly (string | null)[] | null
  readonly rewrite?: Readonly<Record<string, string | null>> | null
}

const text = (description: string): Schema => ({ type: ['string', 'null'], description })

/** Marks a schema and its children as secret, so that no message shows their values. */
function hidden(schema: Schema): Schema {
  const { properties, additionalProperties } = schema
  return {
    ...schema,
    writeOnly: true,
    ...(properties === undefined ? {} : { properties: mapValues(properties as Schema, hidden) }),
    ...(typeof additionalProperties === 'object'
      ? { additionalProperties: hidden(additionalProperties as Schema) }
      : {}),
  }
}

function mapValues(schemas: Schema, change: (schema: Schema) => Schema): Schema {
  return Object.fromEntries(Object.entries(schemas).map(([key, schema]) => [key, change(schema as Schema)]))
}

function entry(description: string, properties: Readonly<Record<string, Schema>>): Schema {
  return { type: ['object', 'null'], description, additionalProperties: false, properties }
}

function byHost(description: string, value: Schema): Schema {
  return { type: ['object', 'null'], description, additionalProperties: value }
}

/** The structure of registries.yaml as K3s and RKE2 document it ("Private Registry Configuration"). */
export const registriesJsonSchema: Schema = {
  $schema: 'https://json-schema.org/draft/2020-12/schema',
  title: 'Registries of a node, in the format of K3s and RKE2',
  patternProperties: anchorHolders,
  ...entry('Mirrored registries and their connection settings', {
    mirrors: byHost(
      'The registries that are mirrored, and "*" for all',
      entry('Mirror settings of one registry', {
        endpoint: {
          type: ['array', 'string', 'null'],
          description: 'URLs, tried in this order',
          items: { type: ['string', 'null'], description: 'A URL' },
          examples: ['["https://mirror.example.com"]'],
        },
        rewrite: {
          type: ['object', 'null'],
          description: 'Regular expressions for repository names, and their replacements',
          additionalProperties: { type: ['string', 'null'], description: 'The replacement' },
        },
      }),
    ),
    configs: hidden(
      byHost(
        'Credentials and TLS settings of one host',
        entry('One host', {
          auth: entry('Credentials', {
            username: text('Username for basic authentication'),
            password: text('Its password'),
            auth: text('Name and password, base64'),
            identity_token: text('Token for a token server'),
          }),
          tls: entry('TLS', {
            ca_file: text('Path of CA certificates'),
            cert_file: text('Path of a client certificate'),
            key_file: text('Path of the client key'),
            insecure_skip_verify: {
              type: ['boolean', 'null'],
              description: 'Skip verification of the server certificate',
            },
          }),
        }),
      ),
    ),
  }),
}
