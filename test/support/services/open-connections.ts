/** Pods that keep connections open through a Service and resolve its name continuously, recording every failure. */
import { readFileSync } from 'node:fs'
import { EndpointSlice, Pod, Service } from '../../../crds/kubernetes/index.ts'
import type { LabFleet } from '../lab/lab-fleet.ts'
import { findInitPid } from '../lab/traces.ts'
import { buildHostMountedPod, findNodeBinary, withHostDirectory } from '../pods/host-mounted-pod.ts'
import { until } from '../until.ts'

export interface ServiceConnections extends AsyncDisposable {
  /** Waits for a new reply on each connection and a new DNS lookup. Rejects if any has ever failed. */
  goOn(): Promise<void>
  /** Waits until the API reports all endpoints of the Service as ready. */
  isServed(): Promise<unknown>
  /** A human-readable summary of the counters. */
  summary(): string
}

interface Seen {
  /** The lowest reply count of any connection. */
  readonly answers: number
  readonly lookUps: number
  /** Descriptions of dropped connections and failed lookups. */
  readonly lost: readonly string[]
}

const IN_DEFAULT = { namespace: 'default' }
const CONNECTIONS = 8
const LABELS = { app: 'steady' }
const DIRECTORY = '/run/steady'

const SERVER = 'require("net").createServer((s) => s.on("error", () => s.destroy()).pipe(s)).listen(7070)'
/** Failures before the first reply are part of startup and are retried. */
const CLIENT = `
const { renameSync, writeFileSync } = require('node:fs')
const answers = Array(${CONNECTIONS}).fill(0)
const lost = []
let lookUps = 0
const open = (at) => {
  const socket = require('node:net').connect(80, 'steady')
  const talk = setInterval(() => socket.write('?'), 100)
  let why = 'closed'
  socket.on('data', () => answers[at]++).on('error', (error) => why = error.message).on('close', () => {
    clearInterval(talk)
    if (answers[at] > 0) lost.push(why)
    else setTimeout(open, 50, at)
  })
}
for (const at of answers.keys()) open(at)
const look = () => require('node:dns').lookup('steady.default.svc.cluster.local', (error) => {
  if (!error) lookUps++
  else if (lookUps > 0) lost.push(error.message)
  setTimeout(look, 100)
})
look()
setInterval(() => {
  writeFileSync('${DIRECTORY}/new', JSON.stringify({ answers: Math.min(...answers), lookUps, lost: lost.slice(0, 5) }))
  renameSync('${DIRECTORY}/new', '${DIRECTORY}/seen')
}, 100)`

/** Starts a server and a client on each machine, to cover both local and cross-machine connections. */
export async function openServiceConnections(
  fleet: LabFleet,
  machines: readonly string[],
): Promise<ServiceConnections> {
  const { admin, dataDir } = fleet.product
  const node = await findNodeBinary(fleet)
  const spec = { selector: LABELS, ports: [{ port: 80, targetPort: 7_070 }] }
  await admin.create(Service, { metadata: { name: 'steady' }, spec }, IN_DEFAULT)
  const run = (name: string, pod: Pod['spec'], labels = {}) =>
    admin.create(Pod, { metadata: { name, labels }, spec: pod }, IN_DEFAULT)
  await Promise.all(
    machines.map((each) => run(`serves-${each}`, buildHostMountedPod([node, '-e', SERVER], each), LABELS)),
  )
  const serving = async () => {
    const labelSelector = 'kubernetes.io/service-name=steady'
    const { items } = await admin.list(EndpointSlice, { ...IN_DEFAULT, labelSelector })
    return items.flatMap(({ endpoints }) => endpoints).filter(({ conditions }) => conditions?.ready).length
  }
  const isServed = () =>
    until(async () => (await serving()) === machines.length, { what: 'all serve', timeoutMs: 30_000 })
  await isServed()
  const client = (machine: string) => withHostDirectory(buildHostMountedPod([node, '-e', CLIENT], machine), DIRECTORY)
  await Promise.all(machines.map((each) => run(`calls-${each}`, client(each))))
  const watched = await watch(dataDir, machines)
  await watched.goOn()
  return {
    ...watched,
    isServed,
    [Symbol.asyncDispose]: async () => {
      const names = machines.flatMap((each) => [`calls-${each}`, `serves-${each}`])
      await Promise.all(names.map((name) => admin.delete(Pod, name, { ...IN_DEFAULT, graceSeconds: 1 })))
    },
  }
}

/** Reads the clients' own files, which works without an API server. */
async function watch(
  dataDir: string,
  machines: readonly string[],
): Promise<Pick<ServiceConnections, 'goOn' | 'summary'>> {
  const observe = async (): Promise<readonly Seen[]> =>
    Promise.all(
      machines.map(async (machine) => {
        const root = `/proc/${await findInitPid(dataDir, machine)}/root`
        return JSON.parse(readFileSync(`${root}${DIRECTORY}/seen`, 'utf8')) as Seen
      }),
    )
  let last = await until(observe, { what: 'all have begun to call', timeoutMs: 30_000 })
  const goOn = async (): Promise<void> => {
    const before = await observe()
    const isFurther = async () => {
      last = await observe()
      const condition = ({ answers, lookUps, lost }: Seen, at: number) =>
        lost.length > 0 || (answers > (before[at]?.answers ?? 0) + 1 && lookUps > (before[at]?.lookUps ?? 0) + 1)
      return last.every(condition) || Promise.reject(new Error(JSON.stringify(last)))
    }
    await until(isFurther, { what: 'connections and look-ups go on', timeoutMs: 10_000 })
    const lost = last.flatMap((seen) => seen.lost)
    if (lost.length > 0) throw new Error(`lost: ${lost.join(', ')}`)
  }
  const sum = (field: 'answers' | 'lookUps') => last.reduce((all, seen) => all + seen[field], 0)
  const summary = () =>
    `${CONNECTIONS * machines.length} connections, at least ${sum('answers')} answers, ${sum('lookUps')} look-ups, none lost`
  return { goOn, summary }
}
