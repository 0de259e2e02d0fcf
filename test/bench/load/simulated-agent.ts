/**
 * A simulated agent without systemd. It registers, renews its lease, watches its units, and claims and reports each
 * with the same requests as the real agent. It is cheap enough that a thousand of them measure the server.
 */
import { MACHINE_LEASES } from '../../../crds/group.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { claimPatch } from '../../../node-agent/units/claims.ts'
import type { UnitReport } from '../../../node-agent/units/status.ts'
import { statusPatch } from '../../../node-agent/units/status-writer.ts'
import { type Connection, openConnection, type Target } from './connection.ts'
import { requestText } from './template.ts'

const API = '/apis/flotilla.dev/v1'
const LEASES = `/apis/coordination.k8s.io/v1/namespaces/${MACHINE_LEASES}/leases`
const JSON_PATCH = 'application/json-patch+json'
const MERGE_PATCH = 'application/merge-patch+json'
const RENEWALS_PER_LEASE = 4
const LEASE_MS = 8_000

export interface AgentEvents {
  /** Called for the response to each write. */
  readonly onAnswer: (status: number, tookMs: number) => void
  readonly onFailure: (error: Error) => void
}

export interface SimulatedAgent {
  /** Number of unit changes received so far. */
  readonly received: () => number
  readonly close: () => void
}

type Call = (method: string, path: string, body: unknown, type?: string) => Promise<number>

/** Resolves once the machine is registered and its watch has begun. */
export async function startAgent(target: Target, name: string, events: AgentEvents): Promise<SimulatedAgent> {
  const calls = await openConnection(target, { onFailure: events.onFailure })
  const call = caller(calls, target, events)
  await register(call, name)
  const watch = await followUnits(target, name, call, events)
  const renew = () => void call('PATCH', `${LEASES}/${name}`, { spec: lease(name) }, MERGE_PATCH)
  // Stagger the agents, as on independently started machines.
  let timer: NodeJS.Timeout = setTimeout(
    () => {
      timer = setInterval(renew, LEASE_MS / RENEWALS_PER_LEASE)
    },
    Math.random() * (LEASE_MS / RENEWALS_PER_LEASE),
  )
  return {
    received: watch.received,
    close: () => {
      clearInterval(timer)
      calls.close()
      watch.close()
    },
  }
}

/** One request at a time, in order. Resolves with the status of the answer. */
function caller(connection: Connection, { host, port }: Target, { onAnswer }: AgentEvents): Call {
  const waiting: (() => void)[] = []
  let isBusy = false
  const next = (): void => {
    isBusy = waiting.length > 0
    waiting.shift()?.()
  }
  return (method, path, body, type = 'application/json') =>
    new Promise((resolve) => {
      const text = requestText({ method, path, host: `${host}:${port}`, type, body: JSON.stringify(body) })
      const requestedMs = performance.now()
      const send = () =>
        connection.send(Buffer.from(text), (status) => {
          onAnswer(status, performance.now() - requestedMs)
          resolve(status)
          next()
        })
      waiting.push(send)
      if (!isBusy) next()
    })
}

async function register(call: Call, name: string): Promise<void> {
  await call('POST', `${API}/machines`, { apiVersion: 'flotilla.dev/v1', kind: 'Machine', metadata: { name } })
  const ready = {
    type: 'Ready',
    status: 'True',
    reason: 'AgentReady',
    message: 'simulated',
    lastTransitionTime: new Date().toISOString().replace(/\.\d+/, ''),
  }
  const status = { addresses: [{ type: 'Hostname', address: name }], conditions: [ready] }
  await call('PATCH', `${API}/machines/${name}/status`, { status }, MERGE_PATCH)
  const metadata = { name, namespace: MACHINE_LEASES }
  await call('POST', LEASES, { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata, spec: lease(name) })
}

function lease(name: string) {
  const renewTime = new Date().toISOString().replace('Z', '000Z')
  return { holderIdentity: name, leaseDurationSeconds: LEASE_MS / 1_000, renewTime }
}

async function followUnits(target: Target, name: string, call: Call, { onFailure }: AgentEvents) {
  const taken = new Set<string>()
  /** Events that arrive while a unit is being claimed. They are processed if the claim conflicts. */
  const meanwhile = new Map<string, string>()
  let received = 0
  const onLine = (line: string): void => {
    if (line.startsWith('{"type":"BOOKMARK"')) return
    received += 1
    // Skip claimed units: real agents each have their own machine, but these share two cores.
    const unitName = /"name":"([^"]+)"/.exec(line)?.[1] ?? ''
    if (meanwhile.has(unitName)) meanwhile.set(unitName, line)
    else if (!taken.has(unitName)) void take(unitName, line)
  }
  const take = async (unitName: string, line: string): Promise<void> => {
    const { type, object } = JSON.parse(line) as { type: string; object: Unit }
    if (type === 'DELETED' || object.status?.machineName) return
    meanwhile.set(unitName, '')
    const isTaken = await run(call, object, name)
    const newer = meanwhile.get(unitName) ?? ''
    meanwhile.delete(unitName)
    if (isTaken) taken.add(unitName)
    else if (newer !== '') await take(unitName, newer)
  }
  const { host, port } = target
  const selection = `watch=true&allowWatchBookmarks=true&fieldSelector=spec.machineName%3D${name}`
  const request = requestText({ method: 'GET', path: `${API}/units?${selection}`, host: `${host}:${port}` })
  const connection = await new Promise<Connection>((resolve, reject) => {
    const onHead = (status: number) => (status === 200 ? resolve(opened) : reject(new Error(`watch: ${status}`)))
    let opened: Connection
    openConnection(target, { onHead, onBody: lineReader(onLine), onFailure }).then((created) => {
      opened = created
      created.send(Buffer.from(request), () => undefined)
    }, reject)
  })
  return { received: () => received, close: () => connection.close() }
}

/** Claims the unit and reports it as running. Returns false on a conflict. */
async function run(call: Call, unit: Unit, machineName: string): Promise<boolean> {
  const path = `${API}/units/${unit.metadata.name}/status`
  const now = new Date()
  const claim = claimPatch(unit, machineName, now)
  if ((await call('PATCH', path, claim, JSON_PATCH)) !== 200) return false
  const claimed = { ...unit, status: { ...unit.status, machineName } }
  return (await call('PATCH', path, statusPatch(claimed, RUNNING, machineName, now), JSON_PATCH)) === 200
}

const RUNNING: UnitReport = {
  currentState: 'launched',
  systemd: {
    loadState: 'loaded',
    activeState: 'active',
    subState: 'running',
    result: 'success',
    mainPID: 4242,
    restarts: 0,
    exitStatus: 0,
  },
  hash: 'c'.repeat(40),
  active: { status: 'True', reason: 'Running', message: 'running as process 4242' },
  generation: 1,
  needsExplanation: false,
  isGuess: false,
}

function lineReader(onLine: (line: string) => void): (piece: Buffer) => void {
  let rest = ''
  return (piece) => {
    const lines = (rest + piece.toString('utf8')).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) if (line !== '') onLine(line)
  }
}
