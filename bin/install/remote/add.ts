/**
 * `flotilla machine add`: checks all hosts, installs packages, creates a fleet if there is none, and joins them.
 * Nothing records progress, so a second run repeats the inspection and performs the missing steps.
 */
import { limiter } from '../../../lib/async/limiter.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { printable } from '../../cli/terminal/output.ts'
import { step } from '../../cli/terminal/progress.ts'
import {
  listFailed,
  openLoginContext,
  RETRY_HINT,
  readSetupInputs,
  runPhase,
  type SetupContext,
  type SetupOptions,
} from './context.ts'
import { waitForEtcd } from './etcd-health.ts'
import { type Fleet, openThroughServer } from './fleet.ts'
import { inspectHost } from './host.ts'
import { parseHostSpecs } from './host-spec.ts'
import { fetchKubeconfig, saveServerContexts } from './kubeconfig.ts'
import { findRebuild } from './packages.ts'
import { findNetworkFault } from './pod-network.ts'
import { checkMachine, checkServer, installFirstServer, installPackages, joinFleet } from './steps.ts'
import { type Candidate, type Survey, surveyHosts } from './survey.ts'

export interface AddOptions extends SetupOptions {
  readonly server?: true
}

/** After the checks, a host that fails does not stop the others. Rejects at the end if one has failed. */
export async function addMachines(
  args: readonly string[],
  options: AddOptions,
  command: CommandContext,
  io: Io,
): Promise<void> {
  const specs = parseHostSpecs(args)
  const inputs = await readSetupInputs(options, command)
  const targets = specs.map(({ target }) => target)
  await using login = await openLoginContext(targets, options, command, io)
  const serverCount = options.server ? specs.length : 0
  const context: SetupContext = { ...login, ...inputs, specs, serverCount, newFleet: { backend: 'vxlan' } }
  const survey = await surveyHosts(context)
  if (options.dryRun) return command.print('the checks found no error; no host was changed')
  const failed = listFailed(specs, await addHosts(survey, context))
  if (failed.length > 0) throw new Error(`not added: ${failed.join(', ')}; ${RETRY_HINT}`)
  await command.print(`ready: kubeconfig ${context.kubeconfig}`)
}

/** Resolves with the hosts that are ready. */
async function addHosts({ candidates, fleet }: Survey, context: SetupContext): Promise<Candidate[]> {
  const installed = await runPhase(candidates, context, async (candidate) => {
    await ensurePackages(candidate, context)
    return candidate
  })
  if (fleet) return joinHosts(installed, fleet, context)

  const server = await createFleet(installed, context)
  const hosts = installed.map((candidate) => (candidate.target === server.target ? server : candidate))
  return joinHosts(hosts, openThroughServer(server.host), context)
}

async function ensurePackages({ host, deb, becomesServer }: Candidate, context: SetupContext): Promise<void> {
  const rebuild = findRebuild(host, context.packages)
  if (rebuild && !deb)
    context.note(
      `${host.target}: keeps another build of ${host.version}; to replace it, run "flotilla upgrade ${rebuild.path}"`,
    )
  const withEtcd = becomesServer && !host.hasEtcd
  if (deb || withEtcd) await installPackages(host, { deb, withEtcd, lockTimeoutMs: context.lockTimeoutMs }, context)
}

/** Resolves with the new state of the host that has become the first server. */
async function createFleet(candidates: readonly Candidate[], context: SetupContext): Promise<Candidate> {
  const firstTarget = context.specs[0]?.target
  // Another server can replace a first host that has failed only if nothing distinguishes them.
  const chosen = candidates.find(
    ({ target, becomesServer }) => target === firstTarget || (becomesServer && !context.advertiseHost),
  )
  if (chosen === undefined) throw new Error(`no fleet was created on ${firstTarget}; ${RETRY_HINT}`)

  const [server] = await runPhase([chosen], context, async ({ host, address }) => {
    await installFirstServer(host, context.advertiseHost ?? address, context)
    await fetchKubeconfig(host, context.kubeconfig, context)
    return { ...chosen, host: await inspectHost(host.target, context), becomesServer: false }
  })
  if (server === undefined) throw new Error(`no fleet was created on ${chosen.target}; ${RETRY_HINT}`)
  return server
}

async function joinHosts(candidates: readonly Candidate[], fleet: Fleet, context: SetupContext): Promise<Candidate[]> {
  const { serverCount, signal } = context
  const oneServerAtATime = limiter(1) // etcd adds one member at a time
  const joined = await runPhase(candidates, context, async (candidate) => {
    const { host, becomesServer } = candidate
    if (host.isServer) await checkServer(host, context)
    const isMember = await checkMachine(host, context)
    if (!isMember) await joinFleet({ ...host, machineName: candidate.name }, 'machine', fleet, context)
    if (becomesServer) await oneServerAtATime(() => joinFleet(host, 'server', fleet, context))
    const roles = becomesServer || host.isServer ? 'a machine and a server' : 'a machine'
    const fault = await checkPodNetwork(candidate, fleet, context)
    const result = fault
      ? `joined as ${roles}, but its pod network is not ready: ${printable(fault)}`
      : `ready as ${roles}`
    await context.print(`${host.target}: ${result}`)
    return candidate
  })
  if (serverCount > 0 && joined.length > 0) {
    const conditions = await step(context, 'checking etcd', () => waitForEtcd(fleet.flotilla, signal))
    await context.print(conditions)
    const targets = joined.map(({ target }) => target)
    await saveServerContexts(context.kubeconfig, targets, context)
  }
  return joined
}

function checkPodNetwork(
  { target, name }: Candidate,
  fleet: Fleet,
  context: SetupContext,
): Promise<string | undefined> {
  const check = (): Promise<string | undefined> => findNetworkFault(fleet.flotilla, name, context.signal)
  return step(context, `${target}: checking the pod network`, check, () => target)
}
