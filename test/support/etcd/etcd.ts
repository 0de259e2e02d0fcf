/** Real etcd clusters on loopback, with optional TLS, whose members can be killed, frozen and restarted. */

import { join } from 'node:path'
import { freePorts } from '../network/free-ports.ts'
import { freeze } from '../processes/freeze.ts'
import { type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { commandPath } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

export interface EtcdFiles {
  readonly ca: string
  readonly certificate: string
  readonly key: string
}

/** The location of a member that does not run on loopback. */
export interface EtcdLocation {
  readonly address: string
  /** Command prefix, such as `nsenter` and its options. It must exec etcd so that the PID stays the same. */
  readonly before: readonly string[]
}

export interface EtcdStart {
  /** One for each member. */
  readonly places?: readonly EtcdLocation[]
  /** Requires client certificates from the same CA. */
  readonly tls?: { readonly server: EtcdFiles; readonly client: EtcdFiles }
  readonly args?: readonly string[]
}

export interface EtcdMember extends AsyncDisposable {
  readonly url: string
  readonly place: EtcdLocation
  readonly process: RunningProcess
  /** SIGKILL. */
  crash(): Promise<void>
  /** Restarts the member on its existing data and waits until it serves. */
  restart(): Promise<void>
  /** SIGSTOP and SIGCONT. */
  freeze(): Promise<void>
  thaw(): void
  /** Runs `etcdctl` and returns its stdout, or rejects with its stderr. */
  ctl(...args: string[]): Promise<string>
}

const START_TIMEOUT_MS = 20_000

function clientArgs(files: EtcdFiles | undefined): string[] {
  if (files === undefined) return []
  return ['--cacert', files.ca, '--cert', files.certificate, '--key', files.key]
}

function serverArgs(files: EtcdFiles | undefined): string[] {
  if (files === undefined) return []
  const { ca, certificate, key } = files
  return ['--client-cert-auth', '--trusted-ca-file', ca, '--cert-file', certificate, '--key-file', key]
}

interface MemberPlan extends Omit<EtcdStart, 'places'> {
  readonly name: string
  readonly place: EtcdLocation
  readonly clientPort: number
  readonly peerPort: number
  readonly cluster: string
}

const LOOPBACK: EtcdLocation = { address: '127.0.0.1', before: [] }

async function startMember(plan: MemberPlan): Promise<EtcdMember> {
  const { name, place, clientPort, peerPort, cluster, tls, args = [] } = plan
  const url = `${tls ? 'https' : 'http'}://${place.address}:${clientPort}`
  const peerUrl = `http://${place.address}:${peerPort}`
  const argv = [
    ...place.before,
    ...[commandPath('etcd') ?? 'etcd', '--name', name, '--data-dir', join(tempDir(), name), '--log-level', 'error'],
    ...['--listen-client-urls', url, '--advertise-client-urls', url, '--listen-peer-urls', peerUrl],
    ...['--initial-advertise-peer-urls', peerUrl, '--initial-cluster', cluster],
    ...serverArgs(tls?.server),
    ...args,
  ]
  let running = await startProcess(argv)
  const signal = (name: NodeJS.Signals) => void process.kill(running.pid, name)
  async function ctl(...command: string[]): Promise<string> {
    const words = [commandPath('etcdctl') ?? 'etcdctl', '--endpoints', url, ...clientArgs(tls?.client), ...command]
    const { code, stdout, stderr } = await runProcess(words, { env: { ETCDCTL_API: '3' } })
    if (code !== 0) throw new Error(`etcdctl ${command.join(' ')}: ${stderr}`)
    return stdout
  }
  const healthy = async () => {
    await ctl('endpoint', 'health', '--command-timeout', '1s')
    return true
  }
  return {
    url,
    place,
    get process() {
      return running
    },
    async crash() {
      await running.crash()
    },
    async restart() {
      running = await startProcess(argv)
      await until(healthy, { timeoutMs: START_TIMEOUT_MS, what: `etcd ${name} healthy again` })
    },
    freeze: () => freeze(running.pid),
    thaw: () => signal('SIGCONT'),
    ctl,
    async [Symbol.asyncDispose]() {
      await running.crash()
    },
  }
}

/** Starts `size` members and waits until they serve. They are killed by `stopAll` or when this process exits. */
export async function startEtcdCluster(size: number, options: EtcdStart = {}): Promise<EtcdMember[]> {
  const ports = await freePorts(size * 2)
  const plans = Array.from({ length: size }, (_, i) => ({
    name: `m${i}`,
    place: options.places?.[i] ?? LOOPBACK,
    clientPort: ports[2 * i] ?? 0,
    peerPort: ports[2 * i + 1] ?? 0,
  }))
  const cluster = plans.map(({ name, place, peerPort }) => `${name}=http://${place.address}:${peerPort}`).join(',')
  const members = await Promise.all(plans.map((plan) => startMember({ ...plan, ...options, cluster })))
  const healthy = () =>
    Promise.all(members.map((member) => member.ctl('endpoint', 'health', '--command-timeout', '1s')))
  await until(healthy, { timeoutMs: START_TIMEOUT_MS, what: 'etcd healthy' })
  return members
}

/** Starts a single member and waits until it serves. */
export async function startEtcd(options: EtcdStart = {}): Promise<EtcdMember> {
  const [member] = await startEtcdCluster(1, options)
  if (member === undefined) throw new Error('no member')
  return member
}

interface Status {
  readonly Status: { readonly leader: number; readonly header: { readonly member_id: number } }
}

async function isLeader(member: EtcdMember): Promise<boolean> {
  const text = await member.ctl('endpoint', 'status', '-w', 'json', '--command-timeout', '1s').catch(() => '[]')
  const [status] = JSON.parse(text) as [Status | undefined]
  return status !== undefined && status.Status.leader === status.Status.header.member_id
}

/** Waits for a leader and returns it. */
export function findLeader(members: readonly EtcdMember[]): Promise<EtcdMember> {
  const find = async () => {
    const leads = await Promise.all(members.map(isLeader))
    return members.find((_, i) => leads[i])
  }
  return until(find, { what: 'a leader', timeoutMs: 15_000 })
}
