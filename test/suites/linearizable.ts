/**
 * Runs clients and watchers while servers are killed. The history must be linearizable, and watchers must receive every
 * acknowledged change once and in order.
 */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { runInOwnNamespaces } from '../support/lab/own-namespaces.ts'
import { createCaller } from '../support/linearizability/caller.ts'
import { findViolation } from '../support/linearizability/check.ts'
import { PATH, type Recording, startRecording } from '../support/linearizability/recorder.ts'
import { loadTarget, type Target } from '../support/linearizability/target.ts'
import { startWatcher, verifyEvents, type Watcher } from '../support/linearizability/watcher.ts'
import { type Product, startProduct } from '../support/processes/product.ts'
import { until } from '../support/until.ts'

/** A fault that is injected while the clients run. */
export type Fault = (recording: Recording) => Promise<void>

export interface LinearizabilityOptions {
  readonly targets: readonly Target[]
  readonly clients: number
  /** Minimum number of operations. The run also continues until all faults are over. */
  readonly operations: number
  readonly seed: number
  readonly faults: readonly Fault[]
  readonly pauseMs?: number
}

const PROGRESS_TIMEOUT_MS = 30_000

/** Resolves once so many more writes were acknowledged. */
export function progress(recording: Recording, writes: number, what: string): Promise<unknown> {
  const enough = recording.acknowledged.length + writes
  return until(() => recording.acknowledged.length >= enough, { what, timeoutMs: PROGRESS_TIMEOUT_MS })
}

async function request(target: Target, method: string, path: string, body?: object) {
  const caller = createCaller(target)
  const response = await caller.call(method, path, body)
  caller.close()
  if (typeof response === 'string' || response.status >= 300)
    throw new Error(`${method} ${path}: ${JSON.stringify(response)}`)
  return JSON.parse(response.text)
}

async function newest(target: Target): Promise<bigint> {
  return BigInt((await request(target, 'GET', PATH)).metadata.resourceVersion)
}

/** Writes a final change and waits for every watcher to see it, which implies delivery of all earlier ones. */
async function finish(watchers: readonly Watcher[], target: Target): Promise<void> {
  const write = async () => request(target, 'POST', PATH, { metadata: { name: `the-end-${await newest(target)}` } })
  // A member that has rejoined may still cause an election.
  const { metadata } = await until(write, { what: 'the last write', timeoutMs: 20_000 })
  const isReported = ({ received }: Watcher) => received.some(({ key }) => key === metadata.name)
  await until(() => watchers.every(isReported), { what: 'the last event at every watcher', timeoutMs: 20_000 })
  for (const watcher of watchers) await watcher.stop()
}

/** Throws on a violation, and otherwise returns a summary. */
export async function runUnderFaults({
  targets,
  faults,
  operations,
  ...load
}: LinearizabilityOptions): Promise<string> {
  const [target] = targets as [Target]
  const after = await newest(target)
  const watchers = targets.map((_, first) => startWatcher(targets, after, first))
  const recording = startRecording({ targets, ...load })
  for (const fault of faults) await fault(recording)
  const enough = { what: `${operations} operations`, timeoutMs: 300_000 }
  await until(() => recording.count >= operations, enough).finally(() => recording.stop())
  await finish(watchers, target)
  const violation = findViolation(recording.operations)
  assert.is(violation, undefined, JSON.stringify(violation, undefined, 1)?.slice(0, 4_000))
  for (const { received } of watchers) verifyEvents(received, recording)
  return summaryOf(recording, watchers)
}

function summaryOf({ operations, acknowledged }: Recording, watchers: readonly Watcher[]): string {
  const inDoubt = operations.filter(({ outcome }) => outcome === 'unknown').length
  const lost = operations.filter(
    ({ outcome }) => typeof outcome === 'object' && 'done' in outcome && !outcome.done,
  ).length
  const resumed = watchers.reduce((sum, watcher) => sum + watcher.resumed, 0)
  const writes = `${acknowledged.length} writes acknowledged, ${lost} lost their race, ${inDoubt} in doubt`
  return `${operations.length} operations: ${writes}; watches resumed ${resumed} times`
}

/** Kills and restarts a single server with the embedded store `kills` times. */
export async function embeddedRun(operations: number, kills: number): Promise<string> {
  let server: Product = await startProduct(['server'])
  const { host } = new URL(server.endpoints.api ?? '')
  const kill: Fault = async (recording) => {
    await progress(recording, operations / kills / 8, 'writes between kills')
    await server.admin.close()
    await server.process.crash()
    server = await startProduct(['server', '--listen', host], { dataDir: server.dataDir })
  }
  const faults = Array.from({ length: kills }, () => kill)
  const targets = [loadTarget(server.kubeconfig)]
  try {
    return await runUnderFaults({ targets, clients: 8, operations, seed: 1, faults })
  } finally {
    await server.stop()
  }
}

const ETCD_RUN = join(import.meta.dirname, 'linearizable-etcd.ts')

export interface EtcdRun {
  readonly operations: number
  readonly rounds: number
  readonly faults: readonly ('kill' | 'pause' | 'part' | 'isolate' | 'kill-server' | 'pause-server')[]
  readonly timeoutMs: number
}

/** Two servers over three etcd members. Returns what it printed, and the gaps after each kill of the leader. */
export async function etcdRun({ operations, rounds, faults, timeoutMs }: EtcdRun) {
  const args = [String(operations), String(rounds), ...faults]
  const { code, stdout, stderr } = await runInOwnNamespaces(ETCD_RUN, args, timeoutMs)
  assert.is(code, 0, stderr)
  const gapsMs = /etcd leader killed: ([\d ]+) ms/.exec(stdout)?.[1]?.split(' ').map(Number) ?? []
  return { text: stdout.trim(), gapsMs }
}
