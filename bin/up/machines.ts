/**
 * The machines of `up`. Each isolated machine boots its own systemd, which starts the agent from the bind-mounted
 * bundle. With `--here`, this host is a machine and its agent runs in this process.
 */
import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import type { ApiServer } from '../../api-server/main.ts'
import { objectOf } from '../../api-server/registry/entry.ts'
import { StatusError } from '../../api-server/registry/errors.ts'
import type { Registry } from '../../api-server/registry/registry.ts'
import { MACHINES_GROUP, machineUser } from '../../crds/access/identity.ts'
import { Machine } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { connect } from '../../lib/client/client.ts'
import { renderKubeconfig } from '../../lib/client/kubeconfig.ts'
import { installAdvice } from '../../lib/os/install-advice.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { isMachineReady } from '../../lib/workloads/machine-state.ts'
import { GENERATOR, generatorFile } from '../../node-agent/compat-units/generator.ts'
import { certificateRenewal } from '../../node-agent/machine/certificate.ts'
import { runAgent } from '../../node-agent/main.ts'
import { openUnitDriver } from '../../node-agent/units/open.ts'
import { machineNameOfHost } from '../daemons/machine-name.ts'
import type { Bind, Lab, Machine as LabMachine, MachineUnit } from '../lab/index.ts'
import type { Progress } from './progress.ts'
import { withSlots } from './slots.ts'

const BUNDLE = '/opt/flotilla'
const NODE = '/opt/flotilla-node'
const AGENT_PORT = 10250
const BOOT_TIMEOUT_MS = 60_000
/** Simulates a hardware watchdog. The delay lets the controllers detect the failure and reschedule the units first. */
const CRASH_REBOOT_LEASES = 15 / 8

/** The machine's client certificate and key, which its agent renews in place. */
const PAIR = { certificateFile: '/etc/flotilla/pki/machine.crt', keyFile: '/etc/flotilla/pki/machine.key' }

const agentUnit = (node: string, { name, leaseDurationMs, allowedHosts }: LabMachineOptions) => `[Unit]
Description=Flotilla node agent
After=dbus.service systemd-journald.service
StartLimitIntervalSec=0

[Service]
Type=exec
Environment=FLOTILLA_DOCKER_OVERLAY=true
EnvironmentFile=-/etc/flotilla/agent.env
ExecStart=${node} ${BUNDLE}/flotilla.js agent --name ${name} --kubeconfig /etc/flotilla/kubeconfig --data-dir /var/lib/flotilla --driver system --listen 0.0.0.0:${AGENT_PORT} --lease-duration ${leaseDurationMs / 1_000}s${allowedHosts.length > 0 ? ` --allowed-hosts ${allowedHosts}` : ''}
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
ExecStart=${node} ${BUNDLE}/flotilla.js names --data-dir /var/lib/flotilla
Restart=always
RestartSec=100ms
OOMScoreAdjust=-500
`

/** Socket activation keeps Docker from running on machines without pods. */
const DOCKER_SOCKET = `[Unit]
Description=Docker's socket

[Socket]
ListenStream=/run/docker.sock
SocketMode=0660

[Install]
WantedBy=sockets.target
`

const dockerUnit = (dockerd: string) => `[Unit]
Description=Docker
Requires=docker.socket
After=docker.socket

[Service]
Type=notify
ExecStart=${dockerd} --host fd:// --live-restore
LimitNOFILE=65536
Delegate=yes
KillMode=process
Restart=on-failure
`

/** Machines share the host's /usr. */
const DOCKERD = ['/usr/bin/dockerd', '/usr/sbin/dockerd'].find(existsSync)

/** The etcd.service in the shared /usr belongs to this host, not to the machine, so the stand-in overrides it. */
const HIDE_HOST_ETCD = generatorFile('flotilla-lab-etcd', ['etcd.service'], 'normal')

/** A notice for `up` to print; undefined if machines can run pods. */
export const WITHOUT_DOCKER =
  DOCKERD === undefined
    ? `Machines cannot run pods: Docker is not installed on this host; ${installAdvice('docker.io')}.`
    : undefined

function dockerUnits(): MachineUnit[] {
  if (DOCKERD === undefined) return []
  return [
    { name: 'docker.socket', content: DOCKER_SOCKET, enable: true },
    { name: 'docker.service', content: dockerUnit(DOCKERD) },
  ]
}

export interface LabMachineOptions {
  readonly name: string
  readonly serverUrl: string
  readonly leaseDurationMs: number
  readonly allowedHosts: readonly string[]
  /** CA certificate that verifies OS releases. If undefined, the machine has no A/B slots. */
  readonly releaseAuthority: string | undefined
  readonly signal: AbortSignal
}

/** Boots a machine with its agent. Resolves when systemd reports that the boot is complete. */
export async function startLabMachine(lab: Lab, server: ApiServer, options: LabMachineOptions): Promise<LabMachine> {
  const { name, serverUrl, releaseAuthority, signal } = options
  const { slots = false, files = [], units = [] } = releaseAuthority === undefined ? {} : withSlots(releaseAuthority)
  const identity = await machineIdentity(server, name, serverUrl, '127.0.0.1', PAIR)
  const { node, binds } = await runtimeMounts()
  const secret = (path: string, content: string) => ({ path, content, mode: 0o600 })
  const machine = await lab.create(name, {
    binds,
    slots,
    files: [
      ...files,
      GENERATOR,
      HIDE_HOST_ETCD,
      secret('/etc/flotilla/kubeconfig', identity.kubeconfig),
      secret(PAIR.certificateFile, identity.certificate),
      secret(PAIR.keyFile, identity.key),
    ],
    units: [
      ...units,
      { name: 'flotilla-agent.service', content: agentUnit(node, options), enable: true },
      { name: 'flotilla-names.service', content: dnsUnit(node) },
      ...dockerUnits(),
    ],
    signal,
  })
  await machine.waitRunning(scaledTimeout(BOOT_TIMEOUT_MS), signal)
  return machine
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
  const libraries = ['../lib', 'lib']
    .map((path) => join(dirname(node), path))
    .find((path) => existsSync(join(path, `libnode.so.${process.versions.modules}`)))
  if (libraries) binds.push({ source: libraries, target: join(NODE, 'lib') })
  return { node: join(NODE, 'node'), binds }
}

interface HostMachine {
  readonly name: string
  /** The reason for the choice of unit driver. */
  readonly driverReason: string
  /** Stops the agent and its units. */
  close(): Promise<void>
}

interface HostMachineOptions {
  readonly server: ApiServer
  readonly dataDir: string
  readonly leaseDurationMs: number
  readonly log: Logger
  /** Called if the agent fails. */
  readonly onFailure: (error: unknown) => void
}

export async function startHostMachine({
  server,
  dataDir,
  leaseDurationMs,
  log,
  onFailure,
}: HostMachineOptions): Promise<HostMachine> {
  const name = machineNameOfHost()
  const { driver, reason } = await openUnitDriver({ kind: 'auto', dataDir: join(dataDir, 'here'), log })
  const file = (file: string) => join(dataDir, 'pki', file)
  const certificateFile = file(`machine-${name}.crt`)
  const files = { caFile: file('ca.crt'), certificateFile, keyFile: file(`machine-${name}.key`) }
  const { kubeconfig, certificate, key, ca } = await machineIdentity(server, name, server.url, '127.0.0.1', files)
  const tls = { cert: certificate, key, ca }
  const config = new KubeConfig()
  config.loadFromString(kubeconfig)
  const client = connect({ kubeconfig: config, userAgent: 'flotilla-agent' })
  const subject = { commonName: machineUser(name), organizations: [MACHINES_GROUP] }
  // The API server maintains the CA file.
  const saveTrustBundle = async () => undefined
  const renewal = certificateRenewal({ client, machineName: name, subject, tls, certificateFile, saveTrustBundle, log })
  const stop = new AbortController()
  const running = runAgent({
    client,
    name,
    driver,
    dataDir: join(dataDir, 'here'),
    leaseDurationMs,
    isTemporary: true,
    serve: { host: '127.0.0.1', port: 0, tls },
    renewal,
    log,
    signal: stop.signal,
  }).catch(onFailure)
  return {
    name,
    driverReason: reason,
    close: async () => {
      stop.abort()
      await running
      await driver.close({ stopUnits: true })
      await client.close()
    },
  }
}

interface MachineIdentity {
  readonly kubeconfig: string
  readonly certificate: string
  readonly key: string
  readonly ca: string
}

interface MachineFiles {
  readonly certificateFile: string
  readonly keyFile: string
  readonly caFile?: string
}

/**
 * Registers a machine before its agent connects: issues its certificate and records the key hash in the Machine.
 * `server` is the API server URL as the machine sees it, and `address` is the agent's. The kubeconfig refers to
 * `files`, or embeds the credentials.
 */
export async function machineIdentity(
  { pki, registry }: ApiServer,
  name: string,
  server: string,
  address: string,
  files?: MachineFiles,
): Promise<MachineIdentity> {
  const user = machineUser(name)
  const { certificate, key, keyHash } = await pki.storedClient(`machine-${name}`, {
    commonName: user,
    organizations: [MACHINES_GROUP],
    dnsNames: [`machine-${name}`],
    ipAddresses: [address],
  })
  await registerMachine(registry, name, keyHash)
  const ca = pki.caCertificate
  const held = { caCertificate: ca, ...(files ?? { certificate, key }) }
  const kubeconfig = renderKubeconfig({ server, user, tlsServerName: 'flotilla', ...held })
  return { kubeconfig, certificate, key, ca }
}

async function registerMachine(registry: ApiServer['registry'], name: string, keyHash: string): Promise<void> {
  const place = { kind: Machine as Kind, namespace: undefined, name }
  await registry
    .create(Machine, undefined, { apiVersion: Machine.apiVersion, kind: 'Machine', metadata: { name } })
    .catch((error: unknown) => {
      if (!(error instanceof StatusError && error.status.code === 409)) throw error
    })
  await registry.update(place, (machine) => withKeyHash(machine, keyHash), 'status')
}

function withKeyHash(machine: ApiObject, keyHash: string): ApiObject {
  const status = (machine.status ?? {}) as { keyHashes?: string[] }
  return isDeepStrictEqual(status.keyHashes, [keyHash])
    ? machine
    : { ...machine, status: { ...status, keyHashes: [keyHash] } }
}

const READY_TIMEOUT_MS = 60_000

/** Waits for the machines to be Ready. On timeout or abort, rejects with the names of those that are not. */
export function waitForMachinesReady(registry: Registry, names: readonly string[], signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const poll = () => {
      if (missing(registry, names).length > 0) return
      release()
      resolve()
    }
    const giveUp = () => {
      release()
      reject(
        new Error(
          `machines did not become Ready: ${missing(registry, names).join(', ')}; run "kubectl describe machines" for details`,
        ),
      )
    }
    const cancel = registry.feed.cache(Machine).watchers.add({ deliver: () => void setImmediate(poll) }, undefined)
    const timer = setTimeout(giveUp, scaledTimeout(READY_TIMEOUT_MS))
    signal.addEventListener('abort', giveUp, { once: true })
    const release = () => {
      cancel()
      clearTimeout(timer)
      signal.removeEventListener('abort', giveUp)
    }
    poll()
  })
}

function missing(registry: Registry, names: readonly string[]): string[] {
  return names.filter((name) => {
    const entry = registry.find({ kind: Machine, namespace: undefined, name })
    return !isMachineReady(entry && (objectOf(entry) as unknown as Machine))
  })
}
