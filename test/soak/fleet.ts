/**
 * Three servers with managed etcd members and three machines, each a lab host with its own systemd. They are set up
 * with `flotilla install` and `flotilla join`, like real hosts. Each has /var on a small ext4 disk.
 */

import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { type CreateOptions, type Machine as Host, type Lab, openLab } from '../../bin/lab/index.ts'
import { openSigner } from '../../bin/os/host/bundle.ts'
import { serveReleases } from '../../bin/up/releases.ts'
import { withSlots } from '../../bin/up/slots.ts'
import { type ApiClient, connect } from '../../lib/client/client.ts'
import { createServerList } from '../../lib/client/server-list.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { HostDisk } from '../support/lab/host-disk.ts'
import { listNodeBinds } from '../support/lab/node-binds.ts'
import { loadTarget, type Target } from '../support/linearizability/target.ts'
import { importBusyboxScript } from '../support/pods/import-busybox.ts'
import { commandPath } from '../support/requirements.ts'
import { BOOT } from './checks/runs.ts'
import { prepareRecords, RECORDS } from './records.ts'
import { MACHINES, SERVERS } from './schedule.ts'

export const IMAGE = 'soak:1'
export const BUSYBOX = commandPath('busybox') ?? 'busybox'
export const V2_PORT = 4001
export const API_PORT = 6443
const PRODUCT = '/opt/flotilla'
const NODE = '/opt/node'
const LOGS = '/etc/soak/logs'
const VAR_IMAGE = 'var.img'
const VAR_SIZE = '1G'
const SETUP_TIMEOUT_MS = 240_000

export interface SoakFleet {
  readonly lab: Lab
  /** The lab's data directory. */
  readonly dataDir: string
  readonly releases: string
  /** Fails over between the servers. */
  readonly admin: ApiClient
  /** One for each of `SERVERS`. */
  readonly targets: readonly Target[]
  host(name: string): Host
  /** Has a host's etc and root, which no fault affects. */
  hostDirectory(name: string): string
  /** A host's /var. */
  disk(name: string): HostDisk
}

export interface SoakFleetOptions {
  readonly directory: string
  /** The directory of `copyProduct`. */
  readonly product: string
  readonly leaseS: number
  readonly restartsAgents: boolean
  readonly signal: AbortSignal
  report(text: string): void
  /** Registers a cleanup step. The steps must run in reverse order. */
  defer(cleanup: () => Promise<unknown>): void
}

const dropIn = (unit: string, content: string) => ({ path: `/etc/systemd/system/${unit}.d/soak.conf`, content })

/** The journal is in /var, where it would lose the messages about a bad disk. */
const logToFile = (part: string, more = '') =>
  dropIn(`flotilla-${part}.service`, `[Service]\nStandardOutput=append:${LOGS}/${part}.log\n${more}\n`)

const SERVER_CONTENT: CreateOptions = {
  files: [logToFile('server', `Environment=FLOTILLA_LEGACY_LISTEN=0.0.0.0:${V2_PORT}`), logToFile('controllers')],
}

const BOOT_RECORDER = `[Unit]
Before=flotilla-agent.service

[Service]
EnvironmentFile=/usr/lib/os-release
ExecStart=${BUSYBOX} sh ${RECORDS}/record.sh ${BOOT} \${IMAGE_VERSION}
SuccessExitStatus=143
`

/** The last machine lacks live-restore, so a restart of its Docker stops the containers. */
const dockerService = (machine: string) => `[Unit]
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=${commandPath('dockerd')} --live-restore=${machine !== MACHINES.at(-1)} --shutdown-timeout=3
Delegate=yes
KillMode=process
Restart=always
RestartSec=1
`

function machineContent(name: string, authority: string, restartsAgent: boolean): CreateOptions {
  const { files = [], units = [] } = withSlots(authority)
  return {
    slots: true,
    files: [
      ...files,
      logToFile('agent', restartsAgent ? '' : 'Restart=no'),
      // The kernel belongs to the host.
      dropIn('modprobe@.service', '[Unit]\nConditionVirtualization=!container\n'),
    ],
    units: [
      ...units,
      { name: 'docker.service', content: dockerService(name), enable: true },
      { name: 'soak-boot.service', content: BOOT_RECORDER, enable: true },
    ],
  }
}

/** Runs in a mount namespace of its own, after the host has stopped. */
const SAVE_JOURNAL = `mount -o loop ${VAR_IMAGE} var &&
journalctl --directory=var/log/journal --output=short-monotonic >.${LOGS}/journal.log 2>&1`

async function prepareHost(directory: string, { defer }: SoakFleetOptions): Promise<void> {
  const options = { cwd: directory, timeoutMs: SETUP_TIMEOUT_MS }
  await mkdir(join(directory, LOGS), { recursive: true })
  await prepareRecords(directory)
  await runOrThrow('mkfs.ext4', ['-q', '-m', '0', '-e', 'remount-ro', VAR_IMAGE, VAR_SIZE], options)
  defer(() => run('unshare', ['--mount', 'sh', '-c', SAVE_JOURNAL], options))
}

async function shell(host: Host, script: string, signal: AbortSignal): Promise<string> {
  const prelude = `flotilla() { ${NODE} ${PRODUCT}/dist/flotilla.js "$@"; }\n`
  const options = { timeoutMs: SETUP_TIMEOUT_MS, signal }
  const { code, stdout, stderr } = await host.exec(['sh', '-c', prelude + script], options)
  if (code !== 0) throw new Error(`${host.name}: "${script.slice(0, 24)}…" exited with ${code}: ${stderr}${stdout}`)
  return stdout.trim()
}

async function install(host: SoakFleet['host'], { leaseS, signal, report }: SoakFleetOptions): Promise<void> {
  const [first, ...others] = SERVERS
  const on = (name: string, script: string) => shell(host(name), script, signal)
  const token = (flags: string) => on(first, `flotilla token create --kubeconfig /var/lib/flotilla/kubeconfig ${flags}`)
  const lease = `--lease-duration ${leaseS}s`
  report(`installing ${first}`)
  await on(first, `flotilla install server --cluster-init ${lease}`)
  const [joinAsServer, joinAsMachine] = await Promise.all([token('--server --url'), token('--url')])
  for (const name of others) {
    report(`joining ${name}`)
    await on(name, `flotilla join '${joinAsServer}' ${lease}`)
  }
  report(`joining ${MACHINES.join(', ')}`)
  const setup = `flotilla join '${joinAsMachine}' ${lease} || exit\n${importBusyboxScript(IMAGE, BUSYBOX)}`
  await Promise.all(MACHINES.map((name) => on(name, setup)))
}

export async function startSoakFleet(options: SoakFleetOptions): Promise<SoakFleet> {
  const { directory, product, restartsAgents, signal, report, defer } = options
  const [dataDir, releases] = [join(directory, 'lab'), join(directory, 'releases')]
  const hostDirectory = (name: string) => join(dataDir, 'machines', name)
  const log = pino({ level: 'warn' })
  for (const name of [...SERVERS, ...MACHINES]) await prepareHost(hostDirectory(name), options)
  const lab = await openLab({ dataDir, log, signal })
  defer(() => lab.close())
  const disks = new Map<string, HostDisk>()
  defer(() => Promise.all([...disks.values()].map((each) => each.thaw())))
  const { authority } = await openSigner(releases)
  defer(await serveReleases({ directory: releases, host: lab.hostAddress, log }))
  const binds = [{ source: product, target: PRODUCT }, ...listNodeBinds(NODE)]
  const boot = async (name: string, content: CreateOptions): Promise<void> => {
    const diskImage = join(hostDirectory(name), VAR_IMAGE)
    const created = await lab.create(name, { ...content, diskImage, binds, signal })
    disks.set(name, new HostDisk(created, { path: diskImage, type: 'ext4', mountPoint: '/var' }))
    await created.waitRunning(SETUP_TIMEOUT_MS, signal)
  }
  report('booting six hosts')
  await Promise.all([
    ...SERVERS.map((name) => boot(name, SERVER_CONTENT)),
    ...MACHINES.map((name) => boot(name, machineContent(name, authority, restartsAgents))),
  ])
  const host = (name: string) => lab.machines().find((each) => each.name === name) as Host
  const disk = (name: string) => disks.get(name) as HostDisk
  await install(host, options)
  // Docker does not sync the image that the test has imported.
  for (const name of MACHINES) await disk(name).flush()

  const kubeconfigPath = join(directory, 'kubeconfig')
  const original = await shell(host(SERVERS[0]), 'cat /var/lib/flotilla/kubeconfig', signal)
  const url = `https://${host(SERVERS[0]).address}:${API_PORT}`
  await writeFile(kubeconfigPath, original.replace(/https:\/\/[^\s"']+/, url), { mode: 0o600 })
  const targets = SERVERS.map((name) => ({ ...loadTarget(kubeconfigPath), host: host(name).address }))
  const admin = connect({
    kubeconfigPath,
    servers: createServerList(targets.map(({ host, port }) => ({ host, port }))),
  })
  defer(() => admin.close())
  return { lab, dataDir, releases, admin, targets, host, hostDirectory, disk }
}
