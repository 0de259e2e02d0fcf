/** Combines the options of `machine init` and `machine add` with the settings of the fleet. Changes nothing. */
import { hasSecureDefaults } from '../../../lib/domain/access/fleet-settings.ts'
import { tunnelPort } from '../../../lib/domain/network/backend.ts'
import { inspectDocker } from '../live-restore/enable.ts'
import { planLiveRestore } from '../live-restore/plan.ts'
import type { Candidate, Survey } from './candidate.ts'
import { listFailed, type NewFleet, RETRY_HINT, runPhase, type SetupContext } from './context.ts'
import type { Fleet } from './fleet.ts'
import { listMachines, readLeaseDurationMs, readPodNetwork, readServiceCidr, readSettings } from './objects.ts'

export interface ResolvedContext extends SetupContext {
  readonly hasSecureDefaults: boolean
}

/** Rejects if an option contradicts the fleet, or if a host cannot get the fleet's settings. */
export async function resolveSettings(survey: Survey, context: SetupContext): Promise<ResolvedContext> {
  const { fleet } = survey
  if (fleet) {
    await assertOptionsMatch(fleet, context.newFleet)
    await assertServersKeepAddresses(fleet, survey.candidates)
  }
  const isSecure =
    context.newFleet.hasSecureDefaults || (fleet !== undefined && (await inheritsDefaults(fleet, context)))
  if (!isSecure) return { ...context, hasSecureDefaults: false }

  await assertCanConfigureDocker(survey, context)
  const leaseDurationMs = context.leaseDurationMs ?? (fleet && (await readLeaseDurationMs(fleet.flotilla)))
  return { ...context, hasSecureDefaults: true, leaseDurationMs }
}

/** A user who adds hosts may lack the permission. The hosts still get the secure defaults, when they join. */
async function inheritsDefaults({ flotilla }: Fleet, { note, signal }: SetupContext): Promise<boolean> {
  try {
    return hasSecureDefaults(await readSettings(flotilla))
  } catch {
    signal.throwIfAborted()
    note("warning: cannot read the namespace kube-system, so the hosts do not inherit the fleet's lease")
    return false
  }
}

async function assertOptionsMatch({ flotilla }: Fleet, { serviceCidr, podCidr, port }: NewFleet): Promise<void> {
  if (serviceCidr !== undefined) assertMatches('--service-cidr', serviceCidr, await readServiceCidr(flotilla))
  if (podCidr === undefined && port === undefined) return
  const { network } = await readPodNetwork(flotilla)
  if (network === undefined) return
  assertMatches('--pod-cidr', podCidr, network.root.spec.cidr)
  assertMatches('--wireguard-port', port, tunnelPort(network.backend))
}

function assertMatches<T>(flag: string, requested: T | undefined, actual: T | undefined): void {
  if (requested === undefined || requested === actual) return
  throw new Error(`${flag} ${requested} applies only to a new fleet, and this one uses ${actual}: omit the option`)
}

/** Moving several etcd members at once would lose the quorum. */
async function assertServersKeepAddresses({ flotilla }: Fleet, candidates: readonly Candidate[]): Promise<void> {
  const servers = candidates.filter(({ host, address, repair }) => host.isServer && !repair && address !== undefined)
  const machines = servers.length > 0 ? await listMachines(flotilla) : []
  for (const { target, name, address } of servers) {
    const current = machines.find(({ metadata }) => metadata.name === name)?.status?.addresses
    if (current === undefined || current.some((entry) => entry.address === address)) continue
    const commands = `"flotilla install server --advertise-host ${address}" and "flotilla install agent --address ${address}"`
    throw new Error(`${target} is a server with another address: to move it, run ${commands} on it`)
  }
}

async function assertCanConfigureDocker({ candidates }: Survey, context: SetupContext): Promise<void> {
  const checked = await runPhase(candidates, context, async (candidate) => {
    const docker = await inspectDocker(candidate.host.run)
    // Installing the package also completes an interrupted installation of Docker, so only its file is checked.
    const mayStartLater = docker !== undefined && !docker.isResponding && candidate.deb !== undefined
    planLiveRestore(mayStartLater ? { ...docker, isResponding: true, commandLine: '' } : docker)
    return candidate
  })
  const failed = listFailed(candidates, checked)
  if (failed.length > 0) throw new Error(`no host was changed, because of ${failed.join(', ')}; ${RETRY_HINT}`)
}
