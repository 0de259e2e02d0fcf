/**
 * The phases of `machine init` and `machine add` that change hosts: installs packages, creates a fleet if there is
 * none, and joins the hosts. Nothing records progress, so a second run performs the steps that are still missing.
 */

import { limiter } from '../../../lib/async/limiter.ts'
import { hasSecureDefaults } from '../../../lib/domain/access/fleet-settings.ts'
import { shellCommand } from '../../../lib/os/shell-quoting.ts'
import { printable } from '../../../lib/util/printable.ts'
import { step } from '../../cli/terminal/progress.ts'
import { enableLiveRestore } from '../live-restore/enable.ts'
import type { Candidate, Survey } from './candidate.ts'
import { listFailed, RETRY_HINT, runPhase } from './context.ts'
import { waitForEtcd } from './etcd-health.ts'
import { describeExposures, NO_PROTECTIONS } from './exposure.ts'
import { type Fleet, openThroughServer, type RunFlotilla } from './fleet.ts'
import { inspectHost } from './host.ts'
import { fetchKubeconfig, saveServerContexts } from './kubeconfig.ts'
import { readPodNetwork, readSettings } from './objects.ts'
import { findRebuild } from './packages.ts'
import { findNetworkFaults } from './pod-network.ts'
import { repairServers } from './repair/apply.ts'
import type { ResolvedContext } from './settings.ts'
import { checkMachine, checkServer, installFirstServer, installPackages, joinFleet, toFlags } from './steps.ts'

const MACHINE_KUBECONFIG = '/etc/flotilla/kubeconfig'

/** A host that fails does not stop the others. Rejects at the end unless all are ready. */
export async function setUpHosts(survey: Survey, context: ResolvedContext): Promise<Fleet> {
  const installed = await runPhase(survey.candidates, context, async (candidate) => {
    await ensurePackages(candidate, context)
    if (context.hasSecureDefaults) await ensureLiveRestore(candidate, context)
    return candidate
  })
  if (survey.fleet) {
    await addToFleet(await repairServers(installed, survey.fleet, context), survey.fleet, context)
    return survey.fleet
  }

  const server = await createFleet(installed, context)
  const fleet = openThroughServer(server.host)
  const candidates = installed.map((candidate) => (candidate.target === server.target ? server : candidate))
  try {
    await addToFleet(candidates, fleet, context)
  } finally {
    // Also after a failure, because the next run finds an existing fleet.
    if (!context.hasSecureDefaults) warnAboutDefaults(context)
  }
  return fleet
}

async function ensurePackages({ host, deb, becomesServer }: Candidate, context: ResolvedContext): Promise<void> {
  const rebuild = findRebuild(host, context.packages)
  if (rebuild && !deb)
    context.note(
      `${host.target}: keeps another build of ${host.version}; to replace it, run "flotilla upgrade ${rebuild.path}"`,
    )
  const withEtcd = becomesServer && !host.hasEtcd
  if (deb || withEtcd) await installPackages(host, { deb, withEtcd, lockTimeoutMs: context.lockTimeoutMs }, context)
}

async function ensureLiveRestore({ host, target }: Candidate, { note, signal }: ResolvedContext): Promise<void> {
  const obstacle = await enableLiveRestore(host.run, signal)
  if (obstacle) note(`${target}: warning: live-restore is off, because ${obstacle}`)
  else note(`${target}: Docker's live-restore is on`)
}

/** Resolves with the new state of the host that has become the first server. */
async function createFleet(candidates: readonly Candidate[], context: ResolvedContext): Promise<Candidate> {
  const firstTarget = context.specs[0]?.target
  // Another server can replace a first host that has failed only if nothing distinguishes them.
  const chosen = candidates.find(
    ({ target, becomesServer }) => target === firstTarget || (becomesServer && !context.advertiseHost),
  )
  if (chosen === undefined) throw new Error(`no fleet was created on ${firstTarget}; ${RETRY_HINT}`)

  const [server] = await runPhase([chosen], context, async ({ target }) => {
    await installFirstServer(chosen, context)
    const host = await inspectHost(target, context)
    if (context.hasSecureDefaults && !hasSecureDefaults(await readSettings(openThroughServer(host).flotilla)))
      throw new Error(
        'its server has started with the data of an earlier fleet: to delete that, run "apt purge flotilla" on it',
      )
    await fetchKubeconfig(host, context.kubeconfig, context)
    return { ...chosen, host, becomesServer: false }
  })
  if (server === undefined) throw new Error(`no fleet was created on ${chosen.target}; ${RETRY_HINT}`)
  return server
}

function warnAboutDefaults({ note }: ResolvedContext): void {
  note('Unlike one from "flotilla machine init", the new fleet is safe only with a trusted network and trusted users:')
  for (const warning of describeExposures(NO_PROTECTIONS)) note(warning)
}

async function addToFleet(candidates: readonly Candidate[], fleet: Fleet, context: ResolvedContext): Promise<void> {
  const joined = await joinHosts(candidates, fleet, context)
  if (context.serverCount > 0 && joined.length > 0) {
    await context.print(await step(context, 'checking etcd', () => waitForEtcd(fleet.flotilla, context.signal)))
    const targets = joined.map(({ target }) => target)
    await saveServerContexts(context.kubeconfig, targets, context)
  }
  if (context.hasSecureDefaults && joined.length > 0) await ensurePodNetwork(fleet, context)
  const ready = await checkPodNetwork(joined, context)

  const notAdded = listFailed(context.specs, joined)
  if (notAdded.length > 0) throw new Error(`not added: ${notAdded.join(', ')}; ${RETRY_HINT}`)
  const notReady = listFailed(joined, ready)
  if (notReady.length > 0) throw new Error(`not ready: ${notReady.join(', ')}; ${RETRY_HINT}`)
}

function joinHosts(candidates: readonly Candidate[], fleet: Fleet, context: ResolvedContext): Promise<Candidate[]> {
  const oneServerAtATime = limiter(1) // etcd adds one member at a time
  return runPhase(candidates, context, async (candidate) => {
    if (candidate.host.isServer) await checkServer(candidate, context)
    const isMember = await checkMachine(candidate, context)
    if (!isMember) await joinFleet(candidate, 'machine', fleet, context)
    if (candidate.becomesServer) await oneServerAtATime(() => joinFleet(candidate, 'server', fleet, context))
    return candidate
  })
}

/** Follows the joins, so that the default range avoids the networks of all machines. */
async function ensurePodNetwork({ flotilla }: Fleet, context: ResolvedContext): Promise<void> {
  const { root } = await readPodNetwork(flotilla)
  if (root !== undefined) return
  const { podCidr, port } = context.newFleet
  context.note('creating the pod network with WireGuard')
  await flotilla('network', 'set', 'wireguard', '--no-wait', ...toFlags({ cidr: podCidr, port }))
}

/** Prints the result for each host, and resolves with those that are ready. */
async function checkPodNetwork(joined: readonly Candidate[], context: ResolvedContext): Promise<Candidate[]> {
  const [first] = joined
  if (first === undefined) return []
  // A machine may read the Subnets, whereas a user who adds hosts does not need that permission.
  const flotilla: RunFlotilla = (...args) =>
    first.host.run(shellCommand(['flotilla', '--kubeconfig', MACHINE_KUBECONFIG, ...args]))
  const members = joined.map(({ name, host }) => ({ name, run: host.run }))
  const faults = await step(context, 'checking the pod network', () =>
    findNetworkFaults(flotilla, members, context.signal),
  )
  if (faults === undefined)
    context.note(
      'the pod network was not checked: the fleet has none until its first Pod or Service, or "flotilla network set"',
    )

  for (const { target, name, host, becomesServer } of joined) {
    const roles = becomesServer || host.isServer ? 'a machine and a server' : 'a machine'
    const fault = faults?.get(name)
    const result = fault
      ? `joined as ${roles}, but its pod network is not ready: ${printable(fault)}`
      : `ready as ${roles}`
    await context.print(`${target}: ${result}`)
  }
  return joined.filter(({ name }) => !faults?.has(name))
}
