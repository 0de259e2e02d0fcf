/**
 * `flotilla up`: starts a whole fleet on one host in dependency order, and tears it down in reverse order, also after a
 * failed start.
 */

import { join } from 'node:path'
import type { ApiServer } from '../../api-server/main.ts'
import { shellWord } from '../../lib/os/shell-quoting.ts'
import { aborted } from '../../lib/time/clock.ts'
import { createLog, openDataDir, stopSignal } from '../daemons/daemon.ts'
import { explainStartFailure } from '../daemons/full-disk.ts'
import { type ManagedEtcd, startLocalEtcd } from '../daemons/local-etcd.ts'
import { machineNameOfHost } from '../daemons/machine-name.ts'
import { type Lab, type Machine as LabMachine, missingForLab, openLab } from '../lab/index.ts'
import { openSigner } from '../os/host/bundle.ts'
import { prepareControllers } from './controllers.ts'
import { MISSING_DOCKER_NOTICE } from './docker.ts'
import { bootLabMachine, CREDENTIAL_FILES, connectLabMachine, supervise } from './lab-machines.ts'
import { createProgress, detectInvocation, type Progress } from './progress.ts'
import { serveReleases } from './releases.ts'
import { createTeardown, type Running, type UpFlags } from './running.ts'
import { openConsoles, startServer } from './server.ts'
import { findUnmetSlotRequirement } from './slots.ts'

const DEFAULT_MACHINES = 3

interface MachineChoice {
  /** The number of isolated machines. */
  readonly count: number
  /** Whether this host is a machine too. */
  readonly here: boolean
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
    const machines = await chooseMachines(flags, progress)
    const server = await bringUp(running, machines)
    if (!signal.aborted) await printReady(running, server, machines, performance.now() - begun)
    await aborted(signal)
  } catch (error) {
    if (!signal.aborted) explainStartFailure(error, flags.dataDir)
  } finally {
    progress.print('stopping')
    await teardown.run()
  }
}

/** Chooses the number of isolated machines, falling back to `--here` if the host cannot run them. */
async function chooseMachines({ machines, here = false }: UpFlags, progress: Progress): Promise<MachineChoice> {
  if (machines === 0 || (here && machines === undefined)) return { count: 0, here }
  const missing = await missingForLab()
  if (missing === undefined) return { count: machines ?? DEFAULT_MACHINES, here }
  progress.print(`${missing} Using this host as the only machine (--here).`)
  return { count: 0, here: true }
}

/** The other processes start first, so that they load Node.js and their packages while this one starts the API server. */
async function bringUp(running: Running, { count, here }: MachineChoice): Promise<ApiServer> {
  const { flags, progress, teardown, log, signal } = running
  const controllers = prepareControllers(flags, log)
  teardown.add('waiting controllers', controllers.close)
  const lab =
    count === 0
      ? undefined
      : await progress.step('network for the machines', () => openLab({ dataDir: flags.dataDir, log, signal }))
  if (lab) teardown.add('machines', () => lab.close())
  const server = await startServerAndMachines(running, lab, count)
  await progress.step('controllers', () => controllers.start(server))
  teardown.add('controllers', controllers.close)
  const { machineIdentity, waitForMachinesReady } = await import('./machines.ts')
  const machines = lab?.machines() ?? []
  const serverUrl = server.otherUrls[0] ?? server.url
  const connect = async (machine: LabMachine): Promise<void> => {
    const identity = await machineIdentity(server, machine.name, serverUrl, '127.0.0.1', CREDENTIAL_FILES)
    await connectLabMachine(machine, identity, signal)
  }
  if (lab) await progress.step(`${count} machines with their own systemd`, () => Promise.all(machines.map(connect)))
  if (here) await addHere(running, server)
  const expected = [...machines.map(({ name }) => name), ...(here ? [machineNameOfHost()] : [])]
  if (expected.length > 0)
    await progress.step('machines Ready', () => waitForMachinesReady(server.registry, expected, signal))
  for (const machine of machines) supervise(machine, { progress, leaseDurationMs: flags.leaseDuration, log, signal })
  return server
}

async function startServerAndMachines(running: Running, lab: Lab | undefined, count: number): Promise<ApiServer> {
  const { flags, progress, teardown } = running
  const startingEtcd = flags.store === 'etcd' ? progress.step('etcd', () => startEtcd(running)) : undefined
  const booting = lab ? bootAll(lab, count, running) : Promise.resolve()
  // If one fails, the other must still register its teardown.
  await Promise.allSettled([startingEtcd, booting])
  const etcd = await startingEtcd
  await booting
  const server = await progress.step('API server', () => startServer(running, lab, etcd))
  teardown.add('API server', () => server.close())
  etcd?.startMaintenance(server.registry)
  for (const sentence of server.notices) progress.print(sentence)
  return server
}

async function startEtcd({ flags, teardown, log, signal }: Running): Promise<ManagedEtcd | undefined> {
  const etcd = await startLocalEtcd(flags.dataDir, log, signal)
  if (etcd) teardown.add('etcd', () => etcd.stop())
  return etcd
}

async function addHere({ flags, progress, teardown, log }: Running, server: ApiServer): Promise<void> {
  const { startHostMachine } = await import('./host-machine.ts')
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

async function bootAll(lab: Lab, count: number, running: Running): Promise<void> {
  const { flags, progress, signal } = running
  if (MISSING_DOCKER_NOTICE !== undefined) progress.print(MISSING_DOCKER_NOTICE)
  const releaseAuthority = await openReleases(lab, running)
  const { leaseDuration: leaseDurationMs, allowedHosts = [] } = flags
  const common = { leaseDurationMs, allowedHosts, releaseAuthority, signal }
  const names = Array.from({ length: count }, (_, index) => `m${index + 1}`)
  await Promise.all(names.map((name) => bootLabMachine(lab, { ...common, name })))
}

async function printReady(running: Running, server: ApiServer, machines: MachineChoice, tookMs: number): Promise<void> {
  const { print } = running.progress
  const { kubeconfigPath } = server
  const { command, examples } = detectInvocation()
  // The web server runs on any host, whereas the socket and the timer need systemd.
  const isOnlyThisHost = machines.here && machines.count === 0
  const manifests = isOnlyThisHost ? join(examples, 'web.yaml') : examples
  print(`\nready: kubeconfig ${kubeconfigPath}`)
  await openConsoles(running, server)
  print(`
after ${(tookMs / 1000).toFixed(1)} s. Next:
  export KUBECONFIG=${shellWord(kubeconfigPath)}
  kubectl get machines
  kubectl apply -f ${shellWord(manifests)}
  kubectl get units -w
Without kubectl: ${command} get machines | apply -f … | watch units | journal web.service -f
Ctrl-C stops everything.`)
}
