/**
 * Lab hosts that are set up with the commands of `flotilla init`, and so run the installed services. Every server is
 * also a machine. Each host has its own ext4 file system on a loop device.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { type Machine as Host, type Lab, openLab } from '../../../bin/lab/index.ts'
import { Service } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { type LoopDisk, mountLoopDisk } from '../../support/loop-disk.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { startWeb } from '../../support/pods/web-deployment.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { FLOTILLA_ON_HOST, listProgramBinds } from '../flotilla/lab-host.ts'
import { openFixtures } from '../flotilla/running.ts'

export const SERVERS = ['server-1', 'server-2', 'server-3'] as const
export const HOSTS = [...SERVERS, 'machine']
export const PODS = 5

const IMAGE = 'idle:1'
const KUBECONFIG = '/var/lib/flotilla/kubeconfig'
const DISK_MIB = 4_096
const TIMEOUT_MS = 180_000
const DOCKER_SERVICE = `[Service]
Type=notify
ExecStart=dockerd
ExecReload=kill -HUP $MAINPID
Delegate=yes
KillMode=process
`

export interface InstalledFleet extends AsyncDisposable {
  readonly dataDir: string
}

/** The mount point of a host's file system. */
export function diskPath(dataDir: string, host: string): string {
  return join(dataDir, 'machines', host)
}

/** Resolves when the pods are Ready. */
export async function startInstalledFleet(report: (text: string) => void): Promise<InstalledFleet> {
  const dataDir = tempDir()
  const lab = await openLab({ dataDir, log: pino({ level: 'warn' }) })
  const disks: LoopDisk[] = []
  const close = async (): Promise<void> => {
    await lab.close()
    for (const disk of disks) await disk[Symbol.asyncDispose]()
  }
  // After a signal, both the benchmark and `stopAll` dispose of the fleet.
  let closing: Promise<void> | undefined
  const fleet: InstalledFleet = { dataDir, [Symbol.asyncDispose]: () => (closing ??= close()) }
  openFixtures.add(fleet)
  try {
    for (const name of HOSTS) disks.push(await mountLoopDisk('ext4', DISK_MIB, diskPath(dataDir, name)))
    report('booting the hosts')
    const [first, ...others] = await Promise.all([
      boot(lab, SERVERS[0]),
      ...HOSTS.slice(1).map((name) => boot(lab, name)),
    ])
    report('installing the servers')
    await installServers(first, others.slice(0, SERVERS.length - 1))
    report('joining the machines')
    await joinMachines(first, [first, ...others])
    report('starting the pods')
    await startPods(dataDir, first)
    return fleet
  } catch (error) {
    await fleet[Symbol.asyncDispose]()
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

async function runScript(host: Host, script: string): Promise<string> {
  const prelude = `flotilla() { ${FLOTILLA_ON_HOST} "$@"; }\n`
  const { code, stdout, stderr } = await host.exec(['sh', '-c', prelude + script], { timeoutMs: TIMEOUT_MS })
  if (code !== 0) throw new Error(`${host.name}: "${script.slice(0, 24)}…" exited with ${code}: ${stderr}${stdout}`)
  return stdout.trim()
}

async function installServers(first: Host, others: readonly Host[]): Promise<void> {
  await runScript(first, 'flotilla install server --cluster-init --secure-defaults')
  await runScript(first, `flotilla network set wireguard --no-wait --kubeconfig ${KUBECONFIG}`)
  const url = await runScript(first, `flotilla token create --server --url --kubeconfig ${KUBECONFIG}`)
  for (const host of others) await runScript(host, `flotilla join '${url}'`)
}

async function joinMachines(server: Host, hosts: readonly Host[]): Promise<void> {
  const url = await runScript(server, `flotilla token create --url --kubeconfig ${KUBECONFIG}`)
  await Promise.all(hosts.map((host) => runScript(host, `flotilla join '${url}'`)))
}

async function startPods(dataDir: string, server: Host): Promise<void> {
  const kubeconfigPath = join(dataDir, 'kubeconfig')
  const original = await readFile(join(diskPath(dataDir, server.name), KUBECONFIG), 'utf8')
  await writeFile(kubeconfigPath, original.replace(/https:\/\/[^\s:]+/, `https://${server.address}`), { mode: 0o600 })
  const admin = connect({ kubeconfigPath })
  try {
    const spec = { selector: { app: 'web' }, ports: [{ port: 80 }] }
    await admin.create(Service, { metadata: { name: 'web' }, spec }, { namespace: 'default' })
    await startWeb(admin, { replicas: PODS, machines: HOSTS, image: IMAGE, command: ['httpd', '-f'] })
  } finally {
    await admin.close()
  }
}
