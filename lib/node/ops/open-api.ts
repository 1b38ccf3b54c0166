import { event } from '../../base/core/api/activity.ts'
import { type JsonSchema, object, text } from '../../base/core/api/shape.ts'
import { version } from '../../base/system/version.ts'
import { type GetRoute, getRoutes } from './get-routes.ts'

const errorBody = object({ error: object({ code: text, message: text }) }, 'Error')

const json = (schema: unknown) => ({ 'application/json': { schema } })

/** Generates the OpenAPI 3.1 document from the route schemas. */
export function describeApi(): JsonSchema {
  const schemas: Record<string, unknown> = {}

  /** Moves each titled schema into `components` and replaces it with a `$ref`. */
  function named(schema: unknown): unknown {
    if (Array.isArray(schema)) return schema.map(named)
    if (typeof schema !== 'object' || schema === null) return schema
    const { title, ...rest } = schema as JsonSchema
    const inner = () => Object.fromEntries(Object.entries(rest).map(([key, value]) => [key, named(value)]))
    if (typeof title !== 'string') return inner()
    schemas[title] ??= inner()
    return { $ref: `#/components/schemas/${title}` }
  }

  const failed = { description: 'Error code and message', content: json(named(errorBody.json)) }

  function operation({ path, summary, parameters, schema, otherStatuses }: GetRoute): object {
    const name = /\{(\w+)\}/.exec(path)?.[1]
    const inPath = { name, in: 'path', required: true, schema: { type: 'string' } }
    const answer = { description: summary, content: json(named(schema)) }
    return {
      summary,
      parameters: [
        ...(name === undefined ? [] : [inPath]),
        ...parameters.map((parameter) => ({ in: 'query', ...parameter })),
      ],
      responses: {
        200: answer,
        ...Object.fromEntries(otherStatuses.map((status) => [status, answer])),
        default: failed,
      },
    }
  }

  const paths = Object.fromEntries(getRoutes.map((route) => [route.path, { get: operation(route) }]))
  return {
    openapi: '3.1.0',
    info: {
      title: 'Starling',
      version,
      description:
        'Node and cluster status, served on ops.socket and ops.listen. Times are in UTC, sizes in bytes and durations in milliseconds.',
    },
    paths: {
      ...paths,
      '/api/v1/events': { get: eventsOperation(named(event.json), failed) },
      '/api/v1/metrics': {
        get: {
          summary: 'Prometheus metrics',
          responses: { 200: { description: 'Text format 0.0.4', content: { 'text/plain': {} } } },
        },
      },
      '/api/v1/openapi.json': {
        get: {
          summary: 'This OpenAPI document',
          responses: { 200: { description: 'OpenAPI 3.1', content: json({ type: 'object' }) } },
        },
      },
    },
    components: { schemas },
  }
}

function eventsOperation(schema: unknown, failed: object): object {
  const query = (name: string, description: string) => ({
    in: 'query',
    name,
    description,
    schema: { type: 'string' },
  })
  return {
    summary: 'Server-sent events, each with an Event object as its data',
    parameters: [
      query('after', 'Replay buffered events after this ID. Use 0 to replay all of them.'),
      query('follow', 'Set to false to close the stream after the replay.'),
      { in: 'header', name: 'Last-Event-ID', schema: { type: 'string' } },
    ],
    responses: {
      200: { description: 'Event stream', content: { 'text/event-stream': { schema } } },
      default: failed,
    },
  }
}
