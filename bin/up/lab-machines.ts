/** The isolated machines of `up`. Each boots its own systemd, which starts the agent from the bind-mounted bundle. */
import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Logger } from 'pino'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { GENERATOR, generatorFile } from '../../node-agent/compat-units/generator.ts'
import type { Bind, Lab, Machine as LabMachine } from '../lab/index.ts'
import type { MachineFile } from '../lab/machine-files.ts'
import { dockerSetup } from './docker.ts'
import type { MachineIdentity } from './machines.ts'
import type { Progress } from './progress.ts'
import { withSlots } from './slots.ts'

const BUNDLE = '/opt/flotilla'
const NODE = '/opt/flotilla-node'
const KUBECONFIG = '/etc/flotilla/kubeconfig'
const AGENT_PORT = 10250
const BOOT_TIMEOUT_MS = 60_000
/** Simulates a hardware watchdog. The delay lets the controllers detect the failure and reschedule the units first. */
const CRASH_REBOOT_LEASES = 15 / 8

/** The machine's client certificate and key, which its agent renews in place. */
export const CREDENTIAL_FILES = {
  certificateFile: '/etc/flotilla/pki/machine.crt',
  keyFile: '/etc/flotilla/pki/machine.key',
}

/** As in the installed services. */
const ALLOCATOR_SETTINGS = 'Environment=MALLOC_ARENA_MAX=1 MALLOC_MMAP_THRESHOLD_=131072'

const agentUnit = (node: string, { name, leaseDurationMs, allowedHosts }: LabMachineOptions) => `[Unit]
Description=Flotilla node agent
After=dbus.service systemd-journald.service
StartLimitIntervalSec=0

[Service]
Type=exec
Environment=FLOTILLA_DOCKER_OVERLAY=true
${ALLOCATOR_SETTINGS}
EnvironmentFile=-/etc/flotilla/agent.env
ExecStart=${node} ${BUNDLE}/flotilla.js agent --name ${name} --kubeconfig ${KUBECONFIG} --wait-for-kubeconfig --data-dir /var/lib/flotilla --driver system --listen 0.0.0.0:${AGENT_PORT} --lease-duration ${leaseDurationMs / 1_000}s${allowedHosts.length > 0 ? ` --allowed-hosts ${allowedHosts}` : ''}
Restart=always
RestartSec=1
OOMScoreAdjust=-500

[Install]
WantedBy=multi-user.target
`

/** The DNS service, which the agent starts on demand. */
const dnsUnit = (node: string) => `[Unit]
Description=Flotilla names
StartLimitIntervalSec=0

[Service]
Type=exec
${ALLOCATOR_SETTINGS}
ExecStart=${node} ${BUNDLE}/flotilla.js names --data-dir /var/lib/flotilla
Restart=always
RestartSec=100ms
OOMScoreAdjust=-500
`

/** The etcd.service in the shared /usr belongs to this host, not to the machine, so the stand-in overrides it. */
const HIDE_HOST_ETCD = generatorFile('flotilla-lab-etcd', ['etcd.service'], 'normal')

export interface LabMachineOptions {
  readonly name: string
  readonly leaseDurationMs: number
  readonly allowedHosts: readonly string[]
  /** CA certificate that verifies OS releases. If undefined, the machine has no A/B slots. */
  readonly releaseAuthority: string | undefined
  readonly signal: AbortSignal
}

/** Resolves once the machine has begun to boot. Its agent loads, and then waits for `connectLabMachine`. */
export async function bootLabMachine(lab: Lab, options: LabMachineOptions): Promise<LabMachine> {
  const { name, releaseAuthority, signal } = options
  const { slots = false, files = [], units = [] } = releaseAuthority === undefined ? {} : withSlots(releaseAuthority)
  const { node, binds } = await runtimeMounts()
  const docker = dockerSetup()
  // The kubeconfig of an earlier run names another port.
  const emptyKubeconfig = secretFile(KUBECONFIG, '')
  return await lab.create(name, {
    binds,
    slots,
    files: [...files, ...docker.files, GENERATOR, HIDE_HOST_ETCD, emptyKubeconfig],
    units: [
      ...units,
      ...docker.units,
      { name: 'flotilla-agent.service', content: agentUnit(node, options), enable: true },
      { name: 'flotilla-names.service', content: dnsUnit(node) },
    ],
    signal,
  })
}

/** Gives the agent its credentials. Resolves when systemd reports that the boot is complete. */
export async function connectLabMachine(
  machine: LabMachine,
  identity: MachineIdentity,
  signal: AbortSignal,
): Promise<void> {
  await machine.putFiles([
    secretFile(CREDENTIAL_FILES.certificateFile, identity.certificate),
    secretFile(CREDENTIAL_FILES.keyFile, identity.key),
    secretFile(KUBECONFIG, identity.kubeconfig),
  ])
  await machine.waitRunning(scaledTimeout(BOOT_TIMEOUT_MS), signal)
}

function secretFile(path: string, content: string): MachineFile {
  return { path, content, mode: 0o600 }
}

export interface Supervision {
  readonly progress: Progress
  readonly leaseDurationMs: number
  readonly log: Logger
  readonly signal: AbortSignal
}

/** Reports machines that go down and restarts those that crash. A machine that was powered off stays off. */
export function supervise(machine: LabMachine, supervision: Supervision): void {
  const { progress, signal } = supervision
  machine.onExit((ending) => {
    if (signal.aborted || ending === 'reboot') return
    if (ending === 'poweroff') return progress.print(`${machine.name} was powered off`)
    progress.print(`${machine.name} crashed; restarting it in ${crashRebootMs(supervision) / 1_000} s`)
    void restartAfterCrash(machine, supervision)
  })
}

function crashRebootMs({ leaseDurationMs }: Supervision): number {
  return leaseDurationMs * CRASH_REBOOT_LEASES
}

async function restartAfterCrash(machine: LabMachine, supervision: Supervision): Promise<void> {
  const { progress, log, signal } = supervision
  if (!(await sleep(systemClock, crashRebootMs(supervision), signal))) return
  try {
    await machine.start()
    progress.print(`${machine.name} restarted`)
  } catch (error) {
    log.error({ err: error, machine: machine.name }, 'failed to restart the machine')
  }
}

/** Machines share the host's /usr. A Node.js installed elsewhere is bind-mounted, with its private libraries. */
async function runtimeMounts(): Promise<{ node: string; binds: Bind[] }> {
  const bundle = await realpath(dirname(fileURLToPath(import.meta.url)))
  const node = await realpath(process.execPath)
  const binds: Bind[] = [{ source: bundle, target: BUNDLE }]
  if (node.startsWith('/usr/')) return { node, binds }
  binds.push({ source: node, target: join(NODE, 'node') })
  // A conda-forge build loads libnode and its dependencies from ../lib or ./lib, so one target serves both layouts.
  // The archive of an official build may have libatomic in ./lib.
  const privateLibraries = [`libnode.so.${process.versions.modules}`, 'libatomic.so.1']
  const libraries = ['../lib', 'lib']
    .map((path) => join(dirname(node), path))
    .find((path) => privateLibraries.some((name) => existsSync(join(path, name))))
  if (libraries) binds.push({ source: libraries, target: join(NODE, 'lib') })
  return { node: join(NODE, 'node'), binds }
}
