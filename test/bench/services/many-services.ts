/** Measures endpoint changes and connections on two machines with many Services. Runs in private namespaces. */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { runProcess } from '../../support/processes/process.ts'
import { type NetworkNamespace, type SimulatedFleet, startSimulatedFleet } from '../../support/services/fleet.ts'
import { until } from '../../support/until.ts'

export interface Taken {
  /** CPU time of one endpoint change, per machine. */
  readonly processorMs: number
  /** From the answer to a write until the last machine has it. */
  readonly reachMs: readonly number[]
  /** Latency of each DNS lookup of a Service from a container. */
  readonly namesMs: readonly number[]
  readonly connections: readonly { readonly direct: number; readonly service: number }[]
}

const CONNECTS = join(import.meta.dirname, 'connects.mjs')
const CLIENT_SCRIPT = join(import.meta.dirname, 'asks.mjs')
const ENDPOINTS = 10
const QUESTIONS = 5_000
const AT_ONCE = 50
const NAMESPACE = { namespace: 'default' }
const TICK_MS = 10
const PORT = 8080

const addressOf = (number: number) => `10.96.${100 + (number >> 8)}.${number & 255}`
const endpointsOf = (number: number, first: number) =>
  Array.from({ length: ENDPOINTS }, (_, at) => ({ addresses: [`10.244.${3 + (number % 200)}.${first + at}`] }))

async function addService(
  { admin }: SimulatedFleet,
  number: number,
  endpoints = endpointsOf(number, 2),
): Promise<void> {
  const name = `s${number}`
  const spec = { clusterIP: addressOf(number), ports: [{ port: 80 }] }
  await admin.create(Service, { metadata: { name }, spec }, NAMESPACE)
  const metadata = { name, labels: { 'kubernetes.io/service-name': name } }
  const ports = [{ name: '', protocol: 'TCP', port: PORT }]
  await admin.create(EndpointSlice, { metadata, addressType: 'IPv4', ports, endpoints }, NAMESPACE)
}

/** CPU time of a process and its descendants. */
async function processorMs(pid: number): Promise<number> {
  const ticks = async (id: string) => {
    const stat = await readFile(`/proc/${id}/stat`, 'utf8').catch(() => '')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    const isOurs = id === String(pid) || fields[1] === String(pid)
    return isOurs ? fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0) : 0
  }
  const all = await Promise.all((await readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(ticks))
  return all.reduce((sum, each) => sum + each, 0) * TICK_MS
}

/** Resolves once every machine sends to the endpoint. */
async function reached({ machines }: SimulatedFleet, number: number, slot: number, endpoint: string): Promise<void> {
  const script = `nft get element ip flotilla eps '{ ${addressOf(number)} . tcp . 80 . ${slot} }'`
  for (const machine of machines)
    await until(async () => (await machine.run(script)).includes(endpoint), { what: endpoint, timeoutMs: 60_000 })
}

async function changeOne(fleet: SimulatedFleet, turn: number): Promise<number> {
  const number = turn * 7 + 1
  const endpoints = endpointsOf(number, 2).with(-1, { addresses: [`10.243.0.${turn + 1}`] })
  await fleet.admin.patch(EndpointSlice, `s${number}`, { ...NAMESPACE, type: 'merge', body: { endpoints } })
  const startMs = performance.now()
  await reached(fleet, number, ENDPOINTS - 1, `10.243.0.${turn + 1} . `)
  return performance.now() - startMs
}

/** Runs a script in a container and returns its output. */
async function runScript(
  from: NetworkNamespace,
  script: string,
  ...args: readonly (string | number)[]
): Promise<string> {
  const argv = ['nsenter', '-t', String(from.pid), '-n', '--', process.execPath, script, ...args.map(String)]
  const { code, stdout, stderr } = await runProcess(argv, { timeoutMs: 60_000 })
  if (code !== 0) throw new Error(`${script} ${args.join(' ')}: ${stderr}`)
  return stdout
}

async function main(services: number, changes: number, turns: number, turnMs: number): Promise<Taken> {
  await runOrThrow('ip', ['link', 'set', 'lo', 'up'])
  await using fleet = await startSimulatedFleet()
  const [m1] = fleet.machines
  await Promise.all(fleet.machines.map((machine) => machine.startAgent()))
  const [caller, called] = [await fleet.addContainer(m1, 2, PORT), await fleet.addContainer(m1, 3, PORT)]
  for (let first = 1; first < services; first += AT_ONCE)
    await Promise.all(Array.from({ length: AT_ONCE }, (_, at) => addService(fleet, first + at)))
  await addService(fleet, 0, [{ addresses: [called.address] }])
  await reached(fleet, 0, 0, called.address)
  await reached(fleet, services - 1, 0, '10.244.')
  const before = await processorMs(m1.agentPid())
  const reachMs: number[] = []
  for (let turn = 0; turn < changes; turn++) reachMs.push(await changeOne(fleet, turn))
  const after = await processorMs(m1.agentPid())
  const namesMs = JSON.parse(await runScript(caller, CLIENT_SCRIPT, 's0.default.svc.cluster.local', QUESTIONS))
  const connections: { direct: number; service: number }[] = []
  for (let turn = 0; turn < turns; turn++)
    connections.push({
      direct: Number(await runScript(caller, CONNECTS, called.address, PORT, turnMs)),
      service: Number(await runScript(caller, CONNECTS, addressOf(0), 80, turnMs)),
    })
  return { processorMs: (after - before) / changes, reachMs, namesMs, connections }
}

const [services = 0, changes = 0, turns = 0, turnMs = 0] = process.argv.slice(2).map(Number)
console.log(JSON.stringify(await main(services, changes, turns, turnMs)))
process.exit()
