/** The form of the rules that find the objects whose behavior an upgrade changes, and their evaluation. Pure. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import * as types from '../../../../lib/client/resources.ts'
import { formatRef } from '../../../../lib/domain/diagnosis/report.ts'
import { isOlder } from '../../../../lib/domain/update/release.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import type { ReleaseRange } from '../plan.ts'

/** The lists that rules can read. A server is asked only for those of the rules that apply. */
export const SOURCES = {
  machines: { type: types.MACHINES },
  units: { type: types.UNITS },
  updatePolicies: { type: types.UPDATE_POLICIES },
  backupRepositories: { type: types.BACKUP_REPOSITORIES },
  volumeBackups: { type: types.VOLUME_BACKUPS },
  loadedImages: { type: types.LOADED_IMAGES },
  receivers: { type: types.RECEIVERS },
  namespaces: { type: types.NAMESPACES },
  pods: { type: types.PODS },
  deployments: { type: types.DEPLOYMENTS },
  replicaSets: { type: types.REPLICA_SETS },
  statefulSets: { type: types.STATEFUL_SETS },
  daemonSets: { type: types.DAEMON_SETS },
  jobs: { type: types.JOBS },
  cronJobs: { type: types.CRON_JOBS },
  budgets: { type: types.DISRUPTION_BUDGETS },
  runtimeClasses: { type: types.RUNTIME_CLASSES },
  volumes: { type: types.VOLUMES },
  claims: { type: types.CLAIMS },
  services: { type: types.SERVICES },
  endpoints: { type: types.ENDPOINTS },
  endpointSlices: { type: types.ENDPOINT_SLICES },
  networkPolicies: { type: types.NETWORK_POLICIES },
  ingresses: { type: types.INGRESSES },
  ingressClasses: { type: types.INGRESS_CLASSES },
  roles: { type: types.ROLES },
  clusterRoles: { type: types.CLUSTER_ROLES },
  roleBindings: { type: types.ROLE_BINDINGS },
  tokenSecrets: { type: types.SECRETS, fieldSelector: 'type=kubernetes.io/service-account-token' },
} as const

export type Source = keyof typeof SOURCES
/** As the old server returns them: without the fields, and the defaults, of later releases. */
export type Fleet = { readonly [S in Source]: readonly types.ObjectOfType<(typeof SOURCES)[S]['type']>[] }

export interface Rule<S extends Source = Source> {
  /** The release that changed the behavior. The rule applies to a fleet that is older. */
  readonly before: string
  /** The first release that serves the kinds, or has the feature. The rule does not apply to a fleet that is older. */
  readonly since?: string
  readonly reads: readonly S[]
  find(fleet: Pick<Fleet, S>, now: Date): readonly ApiObject[]
  /** Names the affected objects in the plural, such as "Units with a failing probe". */
  readonly subject: string
  /** What happens to them, and what to do. */
  readonly advice: string
}

/** A rule without affected objects has no finding. */
export type Finding =
  | { readonly is: 'affected'; readonly rule: Rule; readonly objects: readonly string[] }
  | { readonly is: 'unchecked'; readonly rule: Rule; readonly cause: string }

/** Lets `find` see only the lists in `reads`. */
export function defineRule<S extends Source>(rule: Rule<S>): Rule {
  return rule
}

/** One host that is behind can be affected, and one that is ahead shows that the fleet has the feature. */
export function appliesTo({ before, since }: Rule, from: ReleaseRange, to: string): boolean {
  const crossesRelease = isOlder(from.oldest, before) && !isOlder(to, before)
  return crossesRelease && (since === undefined || !isOlder(from.newest, since))
}

/** `failures` has the reason for each list that `fleet` lacks. */
export function evaluate(
  rule: Rule,
  fleet: Partial<Fleet>,
  failures: ReadonlyMap<Source, string>,
  now: Date,
): Finding | undefined {
  const unread = rule.reads.find((source) => fleet[source] === undefined)
  if (unread !== undefined)
    return { is: 'unchecked', rule, cause: `cannot list ${SOURCES[unread].type.plural}: ${failures.get(unread)}` }
  try {
    const affected = rule.find(fleet as Fleet, now)
    const refs = affected.map(({ kind, metadata: { namespace, name } }) => formatRef({ kind, namespace, name }))
    const objects = [...new Set(refs)].toSorted()
    return objects.length > 0 ? { is: 'affected', rule, objects } : undefined
  } catch (error) {
    // An old release may have stored what today's schemas reject, which must not prevent the upgrade.
    return { is: 'unchecked', rule, cause: errorMessage(error) }
  }
}
