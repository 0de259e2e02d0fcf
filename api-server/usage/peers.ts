/** Lets servers read each other's copies, because a lost or reinstalled machine cannot send its history again. */
import { Agent, type AgentOptions } from 'node:https'
import { USAGE_PATH } from '../../lib/domain/usage/api.ts'
import type { UsageStore } from '../../lib/domain/usage/store.ts'
import { httpRequest } from '../../lib/http/request.ts'

/** GET returns a `BlockList`, or with `?machine=NAME&hour=N`, a `UsageExport`. It covers all namespaces. */
export const BLOCKS_PATH = `${USAGE_PATH}/blocks`
const MAX_RESPONSE_BYTES = 16 * 1_024 * 1_024

/** Newest first. */
export type BlockList = [hour: number, revisions: [machine: string, revision: number][]][]

export interface Peer extends Disposable {
  /** Requests BLOCKS_PATH, with a timeout. */
  get(query: Readonly<Record<string, string>>, signal: AbortSignal): Promise<unknown>
}

export function connectPeer(url: string, tls: AgentOptions, timeoutMs: number): Peer {
  const agent = new Agent({ ...tls, keepAlive: true })
  return {
    get: (query, signal) => {
      const options = { connection: { agent }, retryStaleConnection: true, timeoutMs, signal }
      return httpRequest(`${url}${BLOCKS_PATH}?${new URLSearchParams(query)}`, options, async (response) => {
        if (!response.ok) throw new Error(`the server responded with status ${response.status}`)
        return JSON.parse((await response.read(MAX_RESPONSE_BYTES)).toString()) as unknown
      })
    },
    [Symbol.dispose]: () => agent.destroy(),
  }
}

/** The response to BLOCKS_PATH. */
export async function exportBlocks(store: UsageStore, query: URLSearchParams): Promise<unknown> {
  const machine = query.get('machine')
  if (machine !== null) return store.export(machine, Number(query.get('hour')))
  const list: BlockList = []
  for (const hour of store.hours()) list.push([hour, [...(await store.revisions(hour))]])
  return list
}
