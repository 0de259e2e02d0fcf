/** `flotilla machine init`: creates a fleet with secure defaults, or completes one that it has begun. */

import { overlap, parseRange } from '../../../crds/subnet/ipv4-range.ts'
import { DEFAULT_SERVICE_RANGE } from '../../../crds/subnet/service-range.ts'
import { areLegacyClientsDenied, hasSecureDefaults } from '../../../lib/domain/access/fleet-settings.ts'
import { DEFAULT_LEASE_LENGTH } from '../../../lib/domain/network/subnet-network.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import type { Candidate } from './candidate.ts'
import {
  DRY_RUN_RESULT,
  type NewFleet,
  openLoginContext,
  readSetupInputs,
  type SetupContext,
  type SetupOptions,
} from './context.ts'
import { describeExposures, SECURING_COMMANDS } from './exposure.ts'
import type { Fleet } from './fleet.ts'
import { parseHostSpecs } from './host-spec.ts'
import { listMachines, readPodNetwork, readSettings } from './objects.ts'
import { resolveSettings } from './settings.ts'
import { setUpHosts } from './setup.ts'
import { surveyHosts } from './survey.ts'

export interface InitOptions extends SetupOptions {
  readonly servers?: string
  readonly podCidr?: string
  readonly wireguardPort?: number
}

export async function initFleet(
  args: readonly string[],
  options: InitOptions,
  command: CommandContext,
  io: Io,
): Promise<void> {
  const specs = parseHostSpecs(args)
  const serverCount = chooseServerCount(specs.length, options.servers)
  const { podCidr, serviceCidr, wireguardPort: port } = options
  const newFleet: NewFleet = { hasSecureDefaults: true, backend: 'wireguard', port, podCidr, serviceCidr }
  assertUsablePodRange(newFleet, specs.length)
  const inputs = await readSetupInputs(options, command)
  const targets = specs.map(({ target }) => target)
  await using login = await openLoginContext(targets, options, command, io)
  const context: SetupContext = { ...login, ...inputs, specs, serverCount, newFleet }

  const survey = await surveyHosts(context)
  if (survey.fleet) await assertCanResume(survey.fleet, survey.candidates, context)
  const resolved = await resolveSettings(survey, context)
  if (!survey.fleet) context.note(`servers of the new fleet: ${targets.slice(0, serverCount).join(', ')}`)
  if (options.dryRun) return context.print(DRY_RUN_RESULT)
  const fleet = await setUpHosts(survey, resolved)
  await reportProtections(fleet, context)
  context.note(`before you rely on the fleet, run "flotilla status --production --kubeconfig ${context.kubeconfig}"`)
  await context.print(`ready: kubeconfig ${context.kubeconfig}`)
}

/** Two servers tolerate no failure, and fail twice as often as one. Each beyond three slows every write. */
export function chooseServerCount(hostCount: number, requested: string | undefined): number {
  if (requested === undefined) return hostCount >= 3 ? 3 : 1
  const count = Number(requested)
  if (count > hostCount) throw new Error(`--servers ${count} needs ${count} hosts, but the command lists ${hostCount}`)
  return count
}

function assertUsablePodRange(
  { podCidr = '', serviceCidr = DEFAULT_SERVICE_RANGE.cidr }: NewFleet,
  hostCount: number,
): void {
  const pods = parseRange(podCidr)
  if (pods === undefined) return
  const capacity = 2 ** (DEFAULT_LEASE_LENGTH - pods.length) - 1 // the first range is not leased
  if (capacity < hostCount)
    throw new Error(`--pod-cidr ${podCidr} has room for only ${capacity} machines: use a larger range`)
  const services = parseRange(serviceCidr)
  if (services && overlap(pods, services))
    throw new Error(`--pod-cidr ${podCidr} overlaps the Service range ${serviceCidr}: change it or --service-cidr`)
}

/** Rejects unless this run repeats the one that created the fleet, possibly with further hosts. */
async function assertCanResume(
  { flotilla }: Fleet,
  candidates: readonly Candidate[],
  context: SetupContext,
): Promise<void> {
  const refusal = [
    `${context.kubeconfig} belongs to an existing fleet, so no host was changed`,
    'To add hosts to it, run "flotilla machine add". For another fleet, pass --kubeconfig with a new file name.',
  ]
  if (!hasSecureDefaults(await readSettings(flotilla)))
    throw new Error([...refusal, 'To secure it, run:', ...SECURING_COMMANDS.map((line) => `  ${line}`)].join('\n'))

  const chosen = candidates.slice(0, context.serverCount)
  if (chosen.every(({ host }) => host.isServer)) return
  // Further hosts become servers only if no server can be missing from the count.
  const listed = new Set(candidates.map(({ name }) => name))
  const listsAllMachines = (await listMachines(flotilla)).every(({ metadata }) => listed.has(metadata.name))
  const servers = candidates.filter(({ host }) => host.isServer)
  const listsServersFirst = servers.length > 0 && servers.every((server) => chosen.includes(server))
  if (!listsAllMachines || !listsServersFirst) throw new Error(refusal.join('\n'))
}

/** An administrator may have turned a protection off since an earlier run. That choice is reported, and kept. */
async function reportProtections({ flotilla }: Fleet, context: SetupContext): Promise<void> {
  const { network } = await readPodNetwork(flotilla)
  const isEncrypted = network?.backend.type === 'wireguard'
  const deniesLegacyClients = areLegacyClientsDenied(await readSettings(flotilla))
  if (isEncrypted) await context.print(`pod network: ${network.root.spec.cidr}, encrypted with WireGuard`)
  if (deniesLegacyClients)
    await context.print('legacy clients: denied; to allow them, run "flotilla legacy-clients allow"')
  // Each host has reported its live-restore.
  for (const warning of describeExposures({ isEncrypted, deniesLegacyClients, hasLiveRestore: true }))
    context.note(warning)
}
