/** Returns servers that are down to their etcd cluster. Uses only commands that a host with 0.4.0 also has. */
import { limiter } from '../../../../lib/async/limiter.ts'
import { waitFor } from '../../../../lib/async/wait-for.ts'
import { listMemberHosts } from '../../../../lib/domain/server-api/membership.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import type { Candidate } from '../candidate.ts'
import { runPhase, type SetupContext } from '../context.ts'
import type { Fleet } from '../fleet.ts'
import { listEtcdMembers } from '../objects.ts'
import { exclusiveCommand, loadScript, networkCommand, parseFields } from '../scripts.ts'
import { checkServer, runStep, toFlags } from '../steps.ts'
import { assertCanRejoin, diagnoseServer } from './diagnose.ts'
import type { Repair } from './plan.ts'

const START_TIMEOUT_MS = 60_000
const POLL_MS = 2_000

/**
 * Resolves with the hosts that have not failed. Those that need new data have `becomesServer` set. Their joins follow
 * all repairs, because etcd adds no member while another is unreachable.
 */
export function repairServers(
  candidates: readonly Candidate[],
  fleet: Fleet,
  context: SetupContext,
): Promise<Candidate[]> {
  const oneAtATime = limiter(1)
  const repairServer = async (server: Candidate): Promise<Candidate> => {
    // The server may have recovered since the survey, or the others may have lost their quorum.
    let repair = await diagnoseServer(server.host, fleet)
    const address = server.address ?? (repair?.hasLostAddress ? await findAddress(server, fleet) : undefined)
    const located = { ...server, address }
    if (repair?.action === 'start' || repair?.action === 'move')
      repair = await startServer(located, repair, fleet, context)
    if (repair?.action === 'rejoin') {
      await assertCanRejoin([...candidates, { ...server, repair }], fleet, context.signal)
      await retireMember(located, repair, fleet, context)
    }
    const becomesServer = repair !== undefined
    return { ...located, becomesServer, host: { ...server.host, isServer: !becomesServer } }
  }
  return runPhase(candidates, context, async (candidate) =>
    candidate.repair ? oneAtATime(() => repairServer(candidate)) : candidate,
  )
}

/** The host's address on its route to the other servers. */
async function findAddress({ host }: Candidate, fleet: Fleet): Promise<string> {
  // The only server of a fleet cannot answer.
  const members = await listEtcdMembers(fleet.flotilla).catch(() => [])
  const [peer] = members.filter(({ answers }) => answers).flatMap(listMemberHosts)
  if (peer === undefined) return host.address
  return parseFields(await host.run(networkCommand('source', peer))).source ?? host.address
}

/** Resolves with undefined once the server is healthy, or with a rejoin if the start reveals that it needs one. */
async function startServer(
  server: Candidate,
  { action }: Repair,
  fleet: Fleet,
  context: SetupContext,
): Promise<Repair | undefined> {
  const starting = action === 'move' ? moveServer(server, context) : checkServer(server, context)
  const startError = await starting.then(() => undefined, errorMessage)
  let cause = ''
  const check = async (): Promise<{ readonly repair: Repair | undefined } | undefined> => {
    const repair = await diagnoseServer(server.host, fleet, startError)
    if (repair === undefined || repair.action === 'rejoin') return { repair }
    if (startError !== undefined) throw new Error(startError)
    cause = repair.cause
    return undefined
  }
  const onTimeout = (): never => {
    throw new Error(`${cause}: see "journalctl -u flotilla-server" on it`)
  }
  const wait = { what: 'the server', timeoutMs: START_TIMEOUT_MS, onTimeout, everyMs: POLL_MS, signal: context.signal }
  return (await waitFor(check, wait)).repair
}

async function moveServer({ host, address }: Candidate, context: SetupContext): Promise<void> {
  const script = exclusiveCommand(['flotilla', 'install', 'server', ...toFlags({ 'advertise-host': address })])
  await runStep(host, { title: `moving the server to ${address}`, script }, context)
}

/** Raft requires that a member never returns with less data than it has acknowledged. */
async function retireMember(server: Candidate, repair: Repair, fleet: Fleet, context: SetupContext): Promise<void> {
  const script = loadScript('set-aside-etcd', [server.address ?? ''])
  await runStep(server.host, { title: 'stopping the server and moving its etcd data aside', script }, context)
  const member = (await listEtcdMembers(fleet.flotilla)).find(({ id }) => id === repair.own?.id)
  if (member === undefined) return
  if (member.answers)
    throw new Error(`its etcd member ${member.name} runs on another host, so one disk is a copy of the other`)
  await fleet.flotilla('cluster', 'remove', member.id)
  context.note(`${server.target}: removed its old etcd member ${member.name}`)
}
