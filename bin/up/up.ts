/**
 * `flotilla up`: starts a whole fleet on one host in dependency order, and tears it down in reverse order, also after a
 * failed start.
 */

import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Logger } from 'pino'
import { type ApiServer, startApiServer } from '../../api-server/main.ts'
import type { ManagedEtcd } from '../../api-server/managed-etcd/index.ts'
import { storeDirectory } from '../../api-server/store/embedded/embedded.ts'
import { readHostNetworks } from '../../lib/os/host-networks.ts'
import { aborted } from '../../lib/time/clock.ts'
import { serveLinks } from '../console/server/link-socket.ts'
import { startConsole } from '../console/server/loopback.ts'
import { createFileSource } from '../console/server/upstream.ts'
import { createLog, openDataDir, stopSignal } from '../daemons/daemon.ts'
import { startManagedEtcdFromFlags } from '../daemons/etcd-flags.ts'
import { explainStartFailure } from '../daemons/full-disk.ts'
import { machineNameOfHost } from '../daemons/machine-name.ts'
import { type OidcFlags, resolveOidcFlags } from '../daemons/oidc-flags.ts'
import {
  type AuditFlags,
  etcdV2Settings,
  fleetListen,
  type ListenFlags,
  legacyListen,
  resolveAuditFlags,
} from '../daemons/server-flags.ts'
import { certificateNamesOf, openSharedConsole } from '../daemons/shared-console.ts'
import { type Lab, missingForLab, openLab } from '../lab/index.ts'
import { openSigner } from '../os/host/bundle.ts'
import { type ControllersFlags, startControllersOfUp } from './controllers.ts'
import { startHostMachine, startLabMachine, supervise, WITHOUT_DOCKER, waitForMachinesReady } from './machines.ts'
import { createProgress, detectInvocation, type Progress } from './progress.ts'
import { serveReleases } from './releases.ts'
import { findUnmetSlotRequirement } from './slots.ts'

export interface UpFlags extends ListenFlags, OidcFlags, AuditFlags, ControllersFlags {
  readonly machines?: number
  readonly here?: boolean
  readonly store: 'embedded' | 'etcd'
}

const DEFAULT_MACHINES = 3

interface Running {
  readonly flags: UpFlags
  readonly progress: Progress
  readonly teardown: Teardown
  readonly log: Logger
  readonly signal: AbortSignal
}

export async function up(flags: UpFlags): Promise<void> {
  await openDataDir(flags.dataDir)
  const signal = stopSignal()
  const progress = createProgress()
  const log = createLog(flags.logLevel, 'up')
  const teardown = createTeardown(log)
  const begun = performance.now()
  try {
    const running = { flags, progress, teardown, log, signal }
    const server = await bringUp(running)
    if (!signal.aborted) await printReady(running, server, performance.now() - begun)
    await aborted(signal)
  } catch (error) {
    if (!signal.aborted) explainStartFailure(error, flags.dataDir)
  } finally {
    progress.print('stopping')
    await teardown.run()
  }
}

/** Chooses the number of isolated machines, falling back to `--here` if the host cannot run them. */
async function chooseMachines(
  { machines, here = false }: UpFlags,
  progress: Progress,
): Promise<{ count: number; here: boolean }> {
  if (machines === 0 || (here && machines === undefined)) return { count: 0, here }
  const missing = await missingForLab()
  if (missing === undefined) return { count: machines ?? DEFAULT_MACHINES, here }
  progress.print(`${missing} Using this host as the only machine (--here).`)
  return { count: 0, here: true }
}

async function bringUp(running: Running): Promise<ApiServer> {
  const { flags, progress, teardown, log, signal } = running
  const { count, here } = await chooseMachines(flags, progress)
  const lab =
    count === 0
      ? undefined
      : await progress.step('network for the machines', () => openLab({ dataDir: flags.dataDir, log, signal }))
  if (lab) teardown.add('machines', () => lab.close())
  const etcd = flags.store === 'etcd' ? await progress.step('etcd', () => startEtcd(running)) : undefined
  const server = await progress.step('API server', () => startServer(running, lab, etcd))
  teardown.add('API server', () => server.close())
  etcd?.startMaintenance(server.registry)
  for (const sentence of server.notices) progress.print(sentence)
  const names = Array.from({ length: count }, (_, index) => `m${index + 1}`)
  if (lab && WITHOUT_DOCKER !== undefined) progress.print(WITHOUT_DOCKER)
  const authority = lab && (await openReleases(lab, running))
  if (lab)
    await progress.step(`${count} machines with their own systemd`, () =>
      bootAll(lab, server, names, running, authority),
    )
  // After the machines, so that their agents load on another core meanwhile.
  const controllers = await progress.step('controllers', () => startControllersOfUp(server, flags, log))
  teardown.add('controllers', controllers.close)
  if (here) await addHere(running, server)
  const expected = [...names, ...(here ? [machineNameOfHost()] : [])]
  if (expected.length > 0)
    await progress.step('machines Ready', () => waitForMachinesReady(server.registry, expected, signal))
  for (const machine of lab?.machines() ?? [])
    supervise(machine, { progress, leaseDurationMs: flags.leaseDuration, log, signal })
  return server
}

/** A single member on free loopback ports, because no other server joins it. */
async function startEtcd({ flags, teardown, log, signal }: Running): Promise<ManagedEtcd | undefined> {
  const { dataDir, store } = flags
  if (existsSync(storeDirectory(dataDir)))
    throw new Error(`${dataDir} holds a fleet on the embedded store: omit --store etcd, or use another --data-dir`)
  const listen = '127.0.0.1:0'
  const addresses = { listen, etcdListenClient: listen, etcdListenPeer: listen }
  const etcd = await startManagedEtcdFromFlags({ dataDir, store, clusterInit: true, ...addresses }, log, signal)
  if (etcd) teardown.add('etcd', () => etcd.stop())
  return etcd
}

async function startServer(
  { flags, log }: Running,
  lab: Lab | undefined,
  managed: ManagedEtcd | undefined,
): Promise<ApiServer> {
  const { dataDir, listen } = flags
  return startApiServer({
    dataDir,
    listen,
    store: flags.store,
    ...(managed && {
      etcd: managed.etcd,
      controlPlane: managed.controlPlane,
      pki: managed.pki,
      servers: managed.servers,
    }),
    legacyListen: legacyListen(flags),
    fleetListen: fleetListen(flags),
    etcdV2: await etcdV2Settings(flags),
    allowedHosts: flags.allowedHosts ?? [],
    tlsSan: certificateNamesOf(flags),
    serviceCidr: flags.serviceCidr,
    hostNetworks: readHostNetworks().used,
    ...(flags.advertiseHost !== undefined && { advertiseHost: flags.advertiseHost }),
    ...(await resolveOidcFlags(flags)),
    ...resolveAuditFlags(flags),
    additionalListen: lab ? [`${lab.hostAddress}:0`] : [],
    log,
  })
}

async function addHere({ flags, progress, teardown, log }: Running, server: ApiServer): Promise<void> {
  const onFailure = (error: unknown) => log.error({ err: error }, 'the agent on this host failed')
  const here = await progress.step('this host as a machine', () =>
    startHostMachine({ server, dataDir: flags.dataDir, leaseDurationMs: flags.leaseDuration, log, onFailure }),
  )
  progress.print(`  ${here.name}: ${here.driverReason}`)
  teardown.add('this host as a machine', here.close)
}

/**
 * Resolves with the CA certificate for OS releases. Prints a notice and returns undefined if A/B slots are unavailable.
 */
async function openReleases({ hostAddress: host }: Lab, running: Running): Promise<string | undefined> {
  const { flags, progress, teardown, log } = running
  const missing = await findUnmetSlotRequirement()
  if (missing !== undefined) {
    progress.print(missing)
    return undefined
  }
  const directory = join(flags.dataDir, 'releases')
  const signer = await openSigner(directory)
  try {
    teardown.add('releases', await serveReleases({ directory, host, log }))
  } catch (error) {
    progress.print(`Cannot serve the releases in ${directory}: ${(error as Error).message}.`)
  }
  return signer.authority
}

async function bootAll(
  lab: Lab,
  server: ApiServer,
  names: readonly string[],
  running: Running,
  releaseAuthority: string | undefined,
): Promise<void> {
  const { flags, signal } = running
  const serverUrl = server.otherUrls[0] ?? server.url
  const { leaseDuration: leaseDurationMs, allowedHosts = [] } = flags
  const common = { serverUrl, leaseDurationMs, allowedHosts, releaseAuthority, signal }
  await Promise.all(names.map((name) => startLabMachine(lab, server, { ...common, name })))
}

async function printReady(running: Running, server: ApiServer, tookMs: number): Promise<void> {
  const { print } = running.progress
  const { kubeconfigPath } = server
  const { command, examples } = detectInvocation()
  print(`\nready: kubeconfig ${kubeconfigPath}`)
  await openConsoles(running, server)
  print(`
after ${(tookMs / 1000).toFixed(1)} s. Next:
  export KUBECONFIG=${kubeconfigPath}
  kubectl get machines
  kubectl apply -f ${examples}
  kubectl get units -w
Without kubectl: ${command} get machines | apply -f … | watch units | journal web.service -f
Ctrl-C stops everything.`)
}

/** Prints each console's URL, or the error if it fails to start. The fleet runs either way. */
async function openConsoles({ flags, progress: { print }, teardown, log }: Running, server: ApiServer): Promise<void> {
  try {
    const { link, close } = await startLocalConsole(server)
    teardown.add('console', close)
    print(`console: ${link}`)
  } catch (error) {
    print(`Cannot start the console: ${(error as Error).message}.`)
  }
  teardown.add('shared console', await openSharedConsole(flags, server, log, print))
}

/** Runs cleanup steps in reverse order. A failed step does not prevent the others. */
interface Teardown {
  add(what: string, undo: () => Promise<void>): void
  run(): Promise<void>
}

function createTeardown(log: Logger): Teardown {
  const steps: { readonly what: string; readonly undo: () => Promise<void> }[] = []
  return {
    add: (what, undo) => void steps.push({ what, undo }),
    run: async () => {
      for (const { what, undo } of steps.splice(0).toReversed())
        await undo().catch((error: unknown) => {
          process.exitCode = 1
          log.error({ err: error, what }, 'failed to stop cleanly; run "flotilla down" to clean up')
        })
    },
  }
}

interface LocalConsole {
  /** Single use. */
  readonly link: string
  close(): Promise<void>
}

/** The loopback console of `up`, which uses the administrator's kubeconfig. */
async function startLocalConsole({ kubeconfigPath }: ApiServer): Promise<LocalConsole> {
  const paths = [kubeconfigPath] as const
  const running = await startConsole({
    source: createFileSource(paths),
  })
  const link = running.createLink()
  try {
    const withdraw = await serveLinks(dirname(kubeconfigPath), running.createLink)
    return { link, close: async () => void (await Promise.all([withdraw(), running.close()])) }
  } catch (error) {
    await running.close()
    throw error
  }
}
