/** Detects a fleet without running controllers, from the Lease that their leader renews. */
import { setTimeout as delay } from 'node:timers/promises'
import { CONTROLLERS_LEASE } from '../../../crds/group.ts'
import type { Lease } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import type { Session } from '../client/session.ts'

interface Problem {
  readonly object: string
  readonly text: string
  readonly look: string
}

const LEASE_PATH = `/apis/coordination.k8s.io/v1/namespaces/default/leases/${CONTROLLERS_LEASE}`
/** A leader renews at least this often, whatever duration the Lease claims. */
const MAX_RENEWAL_GAP_MS = 120_000
const MAX_RECHECK_MS = 8_000

/** Returns no problem to a caller who may not read the Lease. */
export async function controllerProblems({ api, signal }: Pick<Session, 'api' | 'signal'>): Promise<Problem[]> {
  const read = async (): Promise<NonNullable<Lease['spec']>> =>
    ((await api.request('GET', LEASE_PATH, { signal })).value as Lease).spec ?? {}
  try {
    const { holderIdentity, renewTime, leaseDurationSeconds } = await read()
    if (!holderIdentity) return [noLeader('the last leader stopped')]
    const durationMs = Math.min((leaseDurationSeconds ?? 0) * 1000, MAX_RENEWAL_GAP_MS)
    if (Math.abs(Date.now() - Date.parse(renewTime ?? '')) <= durationMs) return []
    // This host's clock may differ from the leader's, so confirm that the Lease is not being renewed.
    await delay(Math.min(durationMs / 2, MAX_RECHECK_MS), undefined, { signal })
    if ((await read()).renewTime !== renewTime) return []
    return [noLeader(`${holderIdentity} holds the leader lease but last renewed it at ${renewTime ?? 'no known time'}`)]
  } catch (error) {
    if (isApiError(error, 404)) return [noLeader('no leader has been elected')]
    if (isApiError(error, 403)) return []
    throw error
  }
}

function noLeader(cause: string): Problem {
  return {
    object: `lease/${CONTROLLERS_LEASE}`,
    text: `no controllers are running, so nothing is scheduled or replaced: ${cause}`,
    look: 'on a server: systemctl status flotilla-controllers',
  }
}
