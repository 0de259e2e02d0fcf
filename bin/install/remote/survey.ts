/** The phases that change no host: inspects all hosts, decides what each becomes, and checks them. */

import { machineNameOfHost } from '../../daemons/machine-name.ts'
import type { Candidate, Survey } from './candidate.ts'
import { checkHosts } from './checks/index.ts'
import { listFailed, RETRY_HINT, runPhase, type SetupContext } from './context.ts'
import { type Fleet, findFleet, isSameFleet } from './fleet.ts'
import { inspectHost } from './host.ts'
import type { HostSpec } from './host-spec.ts'
import { choosePackage } from './packages.ts'
import { assertCanRejoin, diagnoseServer } from './repair/diagnose.ts'
import type { Repair } from './repair/plan.ts'

type InspectedHost = HostSpec & Pick<Candidate, 'host'>

const REPAIR_PLANS: Readonly<Record<Repair['action'], string>> = {
  start: 'it will be started, and rejoined if its data is damaged',
  move: 'it will move to the new address, with its data',
  resume: 'the join will be repeated',
  rejoin: 'it will rejoin with a copy from the other servers',
}

/** Reports the problems of all hosts, and rejects if any host has one. */
export async function surveyHosts(context: SetupContext): Promise<Survey> {
  const inspected = await runPhase(context.specs, context, async (spec) => {
    return { ...spec, host: await inspectHost(spec.target, context) }
  })
  const hosts = inspected.map(({ host }) => host)
  const fleet = hosts.length > 0 ? await findFleet(context.kubeconfig, hosts, context) : undefined
  if (fleet) context.note(`using the fleet in ${context.kubeconfig}`)

  const candidates = await runPhase(inspected, context, (host) => planHost(host, fleet, context))
  const failed = [...listFailed(context.specs, candidates), ...(await checkHosts({ candidates, fleet }, context))]
  if (failed.length > 0) throw new Error(`no host was changed, because of ${failed.join(', ')}; ${RETRY_HINT}`)
  if (fleet) await assertCanRejoin(candidates, fleet, context.signal)
  return { candidates, fleet }
}

async function planHost(inspected: InspectedHost, fleet: Fleet | undefined, context: SetupContext): Promise<Candidate> {
  const { host } = inspected
  if (host.ca !== undefined && !isSameFleet(host.ca, fleet?.ca))
    throw new Error('it belongs to another fleet: pass that --kubeconfig, or run "apt purge flotilla" on it')
  const name = inspected.name ?? host.machineName ?? machineNameOfHost(host.hostname ?? '')
  const position = context.specs.findIndex(({ target }) => target === host.target)
  const createsFleet = fleet === undefined && position === 0
  const becomesServer = !host.isServer && (createsFleet || position < context.serverCount)
  const repair = fleet && position < context.serverCount ? await diagnoseServer(host, fleet) : undefined
  if (repair) context.note(`${host.target}: ${repair.cause}; ${REPAIR_PLANS[repair.action]}`)
  const deb = choosePackage(host, context.packages, fleet?.version, { isRepair: repair !== undefined })
  return { ...inspected, name, becomesServer, repair, deb }
}
