/**
 * Lab hosts that are set up with the commands of `flotilla init`, and so run the installed services. Every server is
 * also a machine. Each host has its own ext4 file system on a loop device.
 */
import { existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { findHierarchies, machineCgroupPath } from '../../../bin/lab/cgroups.ts'
import { type Machine as Host, type Lab, openLab } from '../../../bin/lab/index.ts'
import { labNames } from '../../../bin/lab/names.ts'
import { Machine, Service } from '../../../crds/index.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { NETWORK_READY } from '../../../lib/domain/machines/network-isolation.ts'
import { hasIdleCpu } from '../../runner/lanes.ts'
import { type LoopDisk, mountLoopDisk } from '../../support/disks/loop-disk.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { startWeb, type WebDeployment } from '../../support/pods/web-deployment.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { FLOTILLA_ON_HOST, listProgramBinds } from '../flotilla/lab-host.ts'
import { openFixtures } from '../flotilla/running.ts'

export const SERVERS = ['server-1', 'server-2', 'server-3'] as const
export const PODS_PER_MACHINE = 2
export const FLEET_REQUIREMENTS = ['lab', 'etcd', 'docker', 'wireguard'] as const

const IMAGE = 'idle:1'
const KUBECONFIG = '/var/lib/flotilla/kubeconfig'
const DISK_MIB = 4_096
const TIMEOUT_MS = 180_000
/** How many hosts boot, or start a pod, at a time. */
const CONCURRENCY = 4
/** Twenty times the default, in cgroup v1 and v2. */
const SERVER_CPU_WEIGHTS = { 'cpu.shares': 20_480, 'cpu.weight': 2_000 }
const DOCKER_SERVICE = `[Service]
Type=notify
ExecStart=dockerd
ExecReload=kill -HUP $MAINPID
Delegate=yes
KillMode=process
`

export interface InstalledFleet extends AsyncDisposable {
  readonly dataDir: string
  /** The servers come first. */
  readonly hosts: readonly [Host, ...Host[]]
  readonly admin: ApiClient
  readonly web: WebDeployment
}

/** The mount point of a host's file system. */
export function diskPath(dataDir: string, host: string): string {
  return join(dataDir, 'machines', host)
}

/** `size` includes the servers. `flags` are passed to `install` and `join`. Resolves when the pods are Ready. */
export async function startInstalledFleet(
  size: number,
  report: (text: string) => void,
  flags = '',
): Promise<InstalledFleet> {
  const names = Array.from({ length: size }, (_, index) => SERVERS[index] ?? `machine-${index + 1}`)
  const dataDir = tempDir()
  const lab = await openLab({ dataDir, log: pino({ level: 'warn' }) })
  const disks: LoopDisk[] = []
  let admin: ApiClient | undefined
  const close = async (): Promise<void> => {
    await admin?.close()
    await lab.close()
    for (const disk of disks) await disk[Symbol.asyncDispose]()
  }
  // After a signal, both the benchmark and `stopAll` dispose of the fleet.
  let closing: Promise<void> | undefined
  const disposable: AsyncDisposable = { [Symbol.asyncDispose]: () => (closing ??= close()) }
  openFixtures.add(disposable)
  try {
    for (const name of names) disks.push(await mountLoopDisk('ext4', DISK_MIB, diskPath(dataDir, name)))
    report('booting the hosts')
    const limit = limiter(CONCURRENCY)
    const hosts = await Promise.all([
      boot(lab, SERVERS[0]),
      ...names.slice(1).map((name) => limit(() => boot(lab, name))),
    ])
    const [first] = hosts
    await prioritizeServers(dataDir)
    report('installing the servers')
    await installServers(first, hosts.slice(1, SERVERS.length), flags)
    report('joining the machines')
    await joinMachines(first, hosts, flags)
    report('starting the pods')
    admin = await connectTo(dataDir, first)
    return { ...disposable, dataDir, hosts, admin, web: await startPods(admin, names) }
  } catch (error) {
    await disposable[Symbol.asyncDispose]()
    throw error
  }
}

async function boot(lab: Lab, name: string): Promise<Host> {
  const host = await lab.create(name, {
    binds: listProgramBinds(),
    units: [{ name: 'docker.service', content: DOCKER_SERVICE, enable: true }],
  })
  await host.waitRunning(TIMEOUT_MS)
  await runScript(host, importBusyboxScript(IMAGE))
  return host
}

/** With equal weights, a server gets a thirtieth of the cores while all hosts are busy, and leases expire. */
async function prioritizeServers(dataDir: string): Promise<void> {
  const names = await labNames(dataDir)
  const hierarchies = await findHierarchies()
  const cgroups = hierarchies.flatMap((hierarchy) => SERVERS.map((name) => machineCgroupPath(hierarchy, names, name)))
  for (const [file, weight] of Object.entries(SERVER_CPU_WEIGHTS)) {
    const paths = cgroups.map((cgroup) => join(cgroup, file)).filter(existsSync)
    await Promise.all(paths.map((path) => writeFile(path, String(weight))))
  }
}

/** The script can call `flotilla`. Rejects if it fails. */
export async function runScript(host: Host, script: string): Promise<string> {
  const prelude = `flotilla() { ${FLOTILLA_ON_HOST} "$@"; }\n`
  const { code, stdout, stderr } = await host.exec(['sh', '-c', prelude + script], { timeoutMs: TIMEOUT_MS })
  if (code !== 0) throw new Error(`${host.name}: "${script.slice(0, 24)}…" exited with ${code}: ${stderr}${stdout}`)
  return stdout.trim()
}

async function installServers(first: Host, others: readonly Host[], flags: string): Promise<void> {
  await runScript(first, `flotilla install server --cluster-init --secure-defaults ${flags}`)
  await runScript(first, `flotilla network set wireguard --no-wait --kubeconfig ${KUBECONFIG}`)
  const url = await runScript(first, `flotilla token create --server --url --kubeconfig ${KUBECONFIG}`)
  for (const host of others) await runScript(host, `flotilla join '${url}' ${flags}`)
}

async function joinMachines(server: Host, hosts: readonly Host[], flags: string): Promise<void> {
  const url = await runScript(server, `flotilla token create --url --kubeconfig ${KUBECONFIG}`)
  for (const host of hosts) {
    await waitForIdleCpu()
    await runScript(host, `flotilla join '${url}' ${flags}`)
  }
}

/**
 * A new machine or pod causes work on every host, and the hosts share the cores. If that work piles up, an agent gets
 * a hundredth of a core and rightly loses its lease.
 */
async function waitForIdleCpu(): Promise<void> {
  await until(hasIdleCpu, { what: 'idle CPU time', timeoutMs: TIMEOUT_MS })
}

async function connectTo(dataDir: string, server: Host): Promise<ApiClient> {
  const kubeconfigPath = join(dataDir, 'kubeconfig')
  const original = await readFile(join(diskPath(dataDir, server.name), KUBECONFIG), 'utf8')
  await writeFile(kubeconfigPath, original.replace(/https:\/\/[^\s:]+/, `https://${server.address}`), { mode: 0o600 })
  return connect({ kubeconfigPath })
}

/** The names of the machines that are not Ready, or whose pod network is not. */
export async function listUnhealthy(admin: ApiClient): Promise<string[]> {
  const { items } = await admin.list(Machine)
  const isHealthy = ({ status }: Machine): boolean =>
    ['Ready', NETWORK_READY].every((type) => findCondition(status?.conditions, type)?.status === 'True')
  return items.filter((machine) => !isHealthy(machine)).map(({ metadata }) => metadata.name)
}

async function startPods(admin: ApiClient, machines: readonly string[]): Promise<WebDeployment> {
  await until(async () => (await listUnhealthy(admin)).length === 0, { what: 'all machines', timeoutMs: TIMEOUT_MS })
  const spec = { selector: { app: 'web' }, ports: [{ port: 80 }] }
  await admin.create(Service, { metadata: { name: 'web' }, spec }, { namespace: 'default' })
  const options = { machines, image: IMAGE, command: ['httpd', '-f'], timeoutMs: TIMEOUT_MS }
  const web = await startWeb(admin, { ...options, replicas: 0 })
  const total = machines.length * PODS_PER_MACHINE
  for (let started = 0; started < total; started += CONCURRENCY) {
    await waitForIdleCpu()
    await web.scale(Math.min(started + CONCURRENCY, total))
  }
  return web
}
