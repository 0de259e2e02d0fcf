/** The clients outside the fleet: compare-and-swap through both APIs, a ledger of unique writes, and the Ingress. */
import { setTimeout as delay } from 'node:timers/promises'
import { send } from '../support/ingress/objects.ts'
import type { Random } from '../support/inputs/random.ts'
import { createCaller } from '../support/linearizability/caller.ts'
import type { Action, Operation, Outcome, State } from '../support/linearizability/history.ts'
import type { Target } from '../support/linearizability/target.ts'
import type { Acknowledgment } from './evidence.ts'
import { type SoakFleet, V2_PORT } from './fleet.ts'
import { nowS, V2_LEDGER } from './records.ts'
import { MACHINES } from './schedule.ts'
import { SITE } from './workloads.ts'

export const LEDGER_NAMESPACE = 'ledger'
const LEDGER = `/api/v1/namespaces/${LEDGER_NAMESPACE}/configmaps`
const LEDGER_PAUSE_MS = 2_000
const V2_TIMEOUT_MS = 6_000
const V2_PAUSE_MS = 700
const PAGE_TIMEOUT_MS = 2_000
/** Few keys cause contention. They rotate so that each history stays small enough to check. */
const KEYS_AT_A_TIME = 3
const OPERATIONS_PER_KEY = 100

/** Creates one ConfigMap after another through one server, and adds the acknowledged ones to `log`. */
export async function writeLedger(host: string, target: Target, log: Acknowledgment[], isOver: () => boolean) {
  const caller = createCaller(target)
  for (let n = 1; !isOver(); n++) {
    const value = `${host}-${n}`
    const outcome = await caller.call('POST', LEDGER, { metadata: { name: value } })
    if (typeof outcome === 'object' && outcome.status === 201) log.push({ host, value, atS: nowS() })
    await delay(LEDGER_PAUSE_MS)
  }
  caller.close()
}

function callV2(address: string, method: string, path: string) {
  return send(address, `http://${address}${path}`, { port: V2_PORT, method, timeout: V2_TIMEOUT_MS })
}

/** Returns the values of both ledgers, as one server reports them. */
export async function readLedgers(target: Target): Promise<string[]> {
  const caller = createCaller(target)
  const list = await caller.call('GET', LEDGER).finally(caller.close)
  const queue = await callV2(target.host, 'GET', `${V2_LEDGER}?quorum=true`)
  if (typeof list === 'string' || list.status !== 200 || queue.status !== 200)
    throw new Error(`${target.host} did not return the ledgers: ${JSON.stringify([list, queue.body]).slice(0, 400)}`)
  const { items } = JSON.parse(list.text) as { items: { metadata: { name: string } }[] }
  const { node } = JSON.parse(queue.body) as { node: { nodes: { value: string }[] } }
  return [...items.map(({ metadata }) => metadata.name), ...node.nodes.map(({ value }) => value)]
}

export interface V2Client {
  readonly id: number
  readonly addresses: readonly string[]
  readonly random: Random
  readonly readsQuorum: boolean
  /** Shared by all clients. */
  readonly history: Operation[]
}

function requestFor(action: Action, readsQuorum: boolean): [method: string, query: string] {
  if (action.do === 'read') return ['GET', `quorum=${readsQuorum}`]
  if (action.do === 'create') return ['PUT', `prevExist=false&value=${action.token}`]
  if (action.do === 'remove') return ['DELETE', `prevValue=${action.expected}`]
  return ['PUT', `prevValue=${action.expected}&value=${action.token}`]
}

function outcomeOf(action: Action, status: number, body: string): Outcome {
  if (![200, 201, 404, 412].includes(status)) return 'unknown'
  if (action.do !== 'read') return { done: status < 300 }
  return { saw: status === 404 ? undefined : (JSON.parse(body) as { node: { value: string } }).node.value }
}

/** Reads a key from one server, then changes it through another on the condition that it is unchanged. */
export async function swapV2Keys({ id, addresses, random, readsQuorum, history }: V2Client, isOver: () => boolean) {
  const perform = async (key: string, action: Action): Promise<Outcome> => {
    await delay(random.below(V2_PAUSE_MS))
    const [method, query] = requestFor(action, readsQuorum)
    const startedAt = performance.now()
    const response = await callV2(random.pick(addresses), method, `/v2/keys/swap/${key}?${query}`).catch(
      ({ syscall }: NodeJS.ErrnoException) => (syscall === 'connect' ? 'unsent' : 'lost'),
    )
    const outcome = typeof response === 'string' ? 'unknown' : outcomeOf(action, response.status, response.body)
    if (outcome !== 'unknown') history.push({ key, action, outcome, startedAt, endedAt: performance.now() })
    else if (response !== 'unsent' && action.do !== 'read')
      history.push({ key, action, outcome, startedAt, endedAt: Number.POSITIVE_INFINITY })
    return outcome
  }
  const change = (expected: State, token: string): Action => {
    if (expected === undefined) return { do: 'create', token }
    return random.chance(0.1) ? { do: 'remove', expected } : { do: 'replace', expected, token }
  }
  for (let n = 1; !isOver(); n++) {
    const generation = Math.floor(history.length / (KEYS_AT_A_TIME * OPERATIONS_PER_KEY))
    const key = `${generation}-${random.below(KEYS_AT_A_TIME)}`
    const read = await perform(key, { do: 'read' })
    if (read !== 'unknown' && 'saw' in read) await perform(key, change(read.saw, `${id}.${n}`))
  }
}

/** Returns each machine's answer for the Ingress, or the error. */
export async function fetchPages({ host }: SoakFleet): Promise<Record<string, string>> {
  const fetchPage = (name: string) =>
    send(host(name).address, `http://${SITE}/`, { timeout: PAGE_TIMEOUT_MS }).then(
      ({ status, body }) => (status === 200 ? body.trim() : `status ${status}`),
      ({ message }: Error) => message,
    )
  return Object.fromEntries(await Promise.all(MACHINES.map(async (name) => [name, await fetchPage(name)])))
}
