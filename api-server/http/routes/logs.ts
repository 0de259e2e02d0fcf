/** `/flotilla.dev/logs`: searches the logs of a namespace's current and deleted pods. Authorized as `pods/log`. */

import { setMaxListeners } from 'node:events'
import type { ServerResponse } from 'node:http'
import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import { Namespace, Pod } from '../../../crds/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { drained } from '../../../lib/async/drained.ts'
import { type AgentLogQuery, LOG_SEARCH_PATH } from '../../../lib/domain/agent-api/log-search.ts'
import { LOGS_PATH, type LogRecord, MAX_TAIL } from '../../../lib/domain/logs/api.ts'
import { compilePattern, PatternError } from '../../../lib/domain/logs/pattern.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, tooManyRequests } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { parseLabelSelector } from '../../registry/selectors.ts'
import type { Access } from '../filters/access.ts'
import { searchFleet } from '../log-search/fleet.ts'
import { addRoute } from '../server/route.ts'
import type { AgentProxy } from '../subresources/agent-proxy.ts'
import { parseHistoryQuery, readParameters, Time } from './history-query.ts'

/** Each search holds a connection and a buffer for every machine. */
const MAX_SEARCHES_PER_NAMESPACE = 8
/** Disconnects a client that stops reading, but leaves time for a pager. */
const STALLED_MS = 600_000

const Name = z.string().max(253)
const Query = z
  .object({
    namespace: Name,
    kind: Name.optional(),
    name: Name.optional(),
    labelSelector: z.string().max(4_096).optional(),
    container: Name.optional(),
    since: Time.optional(),
    until: Time.optional(),
    grep: z.string().optional(),
    tail: z.coerce.number().int().min(0).max(MAX_TAIL).optional(),
  })
  .refine(({ kind, name }) => (kind === undefined) === (name === undefined), 'kind and name require each other')

interface LogOptions {
  readonly registry: Registry
  readonly access: Access
  readonly proxy: Pick<AgentProxy, 'open'>
}

export async function logRoutes(app: FastifyInstance, options: LogOptions): Promise<void> {
  const { registry, access } = options
  const running = new Set<AgentLogQuery>()
  addRoute(app, {
    method: 'GET',
    url: LOGS_PATH,
    authorize: ({ raw, record }): AgentLogQuery => {
      const parameters = readParameters(record.query)
      const name = parameters.kind === Pod.kind ? parameters.name : undefined
      const resource = { group: Pod.group, resource: Pod.plural, subresource: 'log' }
      access.authorizeVirtual(raw, { verb: 'get', ...resource, namespace: parameters.namespace, name })
      record.isLongRunning = true
      const query = parseHistoryQuery('log', Query, record.query)
      parseLabelSelector(query.labelSelector ?? '')
      // Read together with the authorization, because the namespace may be recreated while the request is queued.
      const { metadata } = objectOf(registry.get({ kind: Namespace, namespace: undefined, name: query.namespace }))
      return { ...query, namespaceUid: metadata.uid ?? '' }
    },
    serve: async ({ record }, reply, query) => {
      await compilePattern(query.grep).catch((error: unknown) => {
        throw error instanceof PatternError ? badRequest(error.message) : error
      })
      const others = [...running].filter(({ namespaceUid }) => namespaceUid === query.namespaceUid)
      if (others.length >= MAX_SEARCHES_PER_NAMESPACE) throw tooManyRequests()
      record.seat?.release()
      running.add(query)
      await sendResults(options, query, reply.hijack().raw).finally(() => running.delete(query))
    },
  })
}

async function sendResults(
  { registry, proxy }: LogOptions,
  query: AgentLogQuery,
  response: ServerResponse,
): Promise<void> {
  if (response.destroyed) return
  const closed = new AbortController()
  setMaxListeners(0, closed.signal)
  response.once('close', () => closed.abort())
  response.writeHead(200, { 'content-type': 'application/x-ndjson', 'cache-control': 'no-store' }).flushHeaders()

  const send = (record: LogRecord): boolean => response.write(`${JSON.stringify(record)}\n`)
  const parameters = new URLSearchParams()
  for (const [key, value] of Object.entries(query)) parameters.set(key, String(value))
  const open = (machine: string) => proxy.open(machine, `${LOG_SEARCH_PATH}?${parameters}`)
  const machines = createRelatedLookup(registry, undefined).list(Machine) as Machine[]
  for await (const line of searchFleet(machines, query.tail, { open, onWarning: send, signal: closed.signal })) {
    if (!send(line))
      await withDeadline(closed.signal, STALLED_MS, () => drained(response)).catch(() => response.destroy())
    if (response.destroyed) return
  }
  response.end()
}
