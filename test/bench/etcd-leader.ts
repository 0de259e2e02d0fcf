/** Measures how long writes stall on each of three servers when etcd's leader is killed or frozen. */
import { setTimeout as delay } from 'node:timers/promises'
import { ConfigMap } from '../../crds/index.ts'
import {
  admittedByToken,
  etcdPid,
  joinServer,
  memberNotes,
  restartFromDataDir,
  startFirst,
} from '../support/etcd/managed-etcd.ts'
import { IN_DEFAULT } from '../support/objects/sample-app.ts'
import { flotilla, type Product } from '../support/processes/product.ts'
import { requirement } from '../support/requirements.ts'
import { until } from '../support/until.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { collector, countRounds } from './harness/rounds.ts'

const FAULTS = ['killed', 'frozen'] as const
const ROUNDS = 6
const PAUSE_MS = 10
/** Writes through each server before and after a fault. */
const WRITES = 20
const TIMEOUT_MS = 60_000

export const etcdLeader: Benchmark = {
  name: 'etcd-leader',
  asks: "time without an acknowledged write after etcd's leader is lost",
  lacking: () => requirement('etcd'),
  async run({ quick, report }) {
    const collect = collector()
    const servers = [await startFirst()]
    try {
      for (const first of [...servers, ...servers]) servers.push(await joinServer(await admittedByToken(first)))
      for (const fault of FAULTS) {
        const stalls: number[] = []
        for (let round = 0; round < countRounds(quick ? 1 : ROUNDS); round++) {
          report(`leader ${fault}, round ${round + 1}`)
          stalls.push(await loseLeader(servers, fault, `${fault}-${round}`))
        }
        for (const seconds of stalls) collect.add('flotilla', `leader ${fault}: writes stall`, 's', seconds)
        collect.add('flotilla', `leader ${fault}: the longest stall`, 's', Math.max(...stalls), atMost(2.5))
      }
    } finally {
      await Promise.all(servers.map((server) => server.process.crash().finally(server.admin.close)))
    }
    const notes = [
      'each running server has one writer, which does not retry; a round counts its slowest write',
      "killed: the leader's server with its etcd. Frozen: only its etcd, so that its server must fail over too",
    ]
    return { figures: collect.figures(), notes }
  },
}

/** Returns the duration of the slowest write in seconds, and leaves all servers running. Throws if a write fails. */
async function loseLeader(servers: Product[], fault: (typeof FAULTS)[number], prefix: string): Promise<number> {
  const leader = await until(() => findLeader(servers), { what: 'three healthy members', timeoutMs: TIMEOUT_MS })
  const pid = etcdPid(leader.dataDir)
  const running = servers.filter((server) => fault === 'frozen' || server !== leader)
  const writeAll = (phase: string) =>
    Promise.all(running.map((server, at) => write(server, `${prefix}-${phase}-${at}`)))
  await writeAll('before')
  if (fault === 'killed') process.kill(leader.process.pid, 'SIGKILL')
  process.kill(pid, fault === 'killed' ? 'SIGKILL' : 'SIGSTOP')
  const slowestMs = await writeAll('after').finally(() => fault === 'frozen' && process.kill(pid, 'SIGCONT'))
  if (fault === 'killed') {
    await leader.stop()
    servers[servers.indexOf(leader)] = await restartFromDataDir(leader.dataDir)
  }
  return Math.max(...slowestMs) / 1_000
}

/** Returns the duration of the slowest create. */
async function write({ admin }: Product, prefix: string): Promise<number> {
  let slowestMs = 0
  for (let n = 0; n < WRITES; n++) {
    const startedMs = performance.now()
    await admin.create(ConfigMap, { metadata: { name: `${prefix}-${n}` } }, IN_DEFAULT)
    slowestMs = Math.max(slowestMs, performance.now() - startedMs)
    await delay(PAUSE_MS)
  }
  return slowestMs
}

/** Undefined unless all members answer. */
async function findLeader(servers: readonly Product[]): Promise<Product | undefined> {
  const { stdout } = await flotilla(['cluster', 'members', '-o', 'json'], servers[0] as Product)
  const members: { name: string; role: string; answers: boolean }[] = JSON.parse(stdout)
  const leader = members.every(({ answers }) => answers) ? members.find(({ role }) => role === 'leader') : undefined
  return servers.find(({ dataDir }) => memberNotes(dataDir).name === leader?.name)
}
