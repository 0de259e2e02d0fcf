/** The items about encryption and access. */

import { ANONYMOUS, AUTHENTICATED_GROUP, FLEET_V1_USER, isSystemName } from '../../../crds/access/identity.ts'
import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import { type Namespace, Unit } from '../../../crds/index.ts'
import type { PolicyRule, Subject } from '../../../crds/kubernetes/rbac.ts'
import { hasExpired } from '../../../lib/domain/access/bootstrap-token.ts'
import { selectIngressPolicies } from '../../../lib/domain/diagnosis/network-policy.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { describeBackend, readPendingSwitch } from '../../../lib/domain/network/backend.ts'
import { isUserPolicy } from '../../../lib/domain/network/namespace-isolation.ts'
import { readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { isActive } from '../../../lib/domain/workloads/pod-state.ts'
import { shellWord } from '../../../lib/os/shell-quoting.ts'
import { formatTime } from '../../../lib/time/format.ts'
import { readProgress } from '../../cli/network/progress.ts'
import type { Facts } from '../facts.ts'
import { about, defineItem, type Finding, failed, type Item, unknown } from '../item.ts'

const ADMINISTRATOR_ROLES = ['cluster-admin', 'admin']
const EVERYONE = [AUTHENTICATED_GROUP, 'system:serviceaccounts', ANONYMOUS.user, ...ANONYMOUS.groups]

const wireguard = defineItem({
  id: 'wireguard',
  title: 'The pod network is encrypted',
  needs: ['subnets', 'machines'],
  judge(fleet) {
    const fix = 'flotilla network set wireguard'
    const { network } = readSubnets(fleet.subnets)
    if (network === undefined) return [failed('the fleet has no valid pod network yet', fix)]
    if (network.backend.type !== 'wireguard') {
      const pending = readPendingSwitch(network.root) ? ', and the switch is waiting for a machine' : ''
      return [failed(`it uses ${describeBackend(network.backend)}${pending}`, fix)]
    }
    const ready = new Set(fleet.machines.filter(isMachineReady).map(({ metadata }) => metadata.name))
    return readProgress(network, fleet).flatMap(({ name, problem }) => {
      if (problem === undefined) return []
      return about(name, ready.has(name) ? failed(problem, `flotilla why machine/${name}`) : unknown(problem))
    })
  },
})

const legacyClients = defineItem({
  id: 'legacy-clients',
  title: 'Clients without credentials are denied',
  needs: ['legacyClients'],
  judge({ legacyClients: { isDenied } }) {
    if (isDenied) return []
    return [
      failed(
        'etcdctl and fleetctl are allowed, so by default any local user of a server can become root on every machine',
        'flotilla legacy-clients deny',
      ),
    ]
  },
})

const unitWriters = defineItem({
  id: 'unit-writers',
  title: 'Only administrators may write Units',
  needs: ['clusterRoles', 'clusterRoleBindings'],
  judge: ({ clusterRoles, clusterRoleBindings }) =>
    clusterRoleBindings.flatMap(({ metadata, roleRef, subjects }) => {
      const role = clusterRoles.find((each) => each.metadata.name === roleRef.name)
      if (!role?.rules?.some(allowsWritingUnits)) return []
      // The fleet API's listener has an item of its own.
      const holders = (subjects ?? []).map(({ name }) => name).filter((name) => name !== FLEET_V1_USER)
      const writers = ADMINISTRATOR_ROLES.includes(roleRef.name)
        ? holders.filter((name) => EVERYONE.includes(name))
        : holders
      if (writers.length === 0) return []
      const message = `the role ${roleRef.name} makes ${writers.join(', ')} root on every machine; grant it per namespace instead`
      return about(
        `clusterrolebinding/${metadata.name}`,
        failed(message, `flotilla delete clusterrolebinding ${shellWord(metadata.name)}`),
      )
    }),
})

function allowsWritingUnits({ apiGroups, resources, verbs }: PolicyRule): boolean {
  const covers = (values: readonly string[] | null | undefined, ...wanted: string[]): boolean =>
    ['*', ...wanted].some((value) => values?.includes(value))
  return covers(apiGroups, Unit.group) && covers(resources, Unit.plural) && covers(verbs, 'create', 'update', 'patch')
}

const tenants = defineItem({
  id: 'tenants',
  title: "Other users' namespaces enforce Pod Security and network policies",
  needs: ['namespaces', 'roleBindings', 'networkPolicies', 'pods'],
  judge(facts) {
    const grants = facts.roleBindings.filter(
      ({ roleRef, subjects }) => roleRef.name !== 'view' && subjects?.some(isPerson),
    )
    return facts.namespaces.flatMap((namespace) => {
      const { name } = namespace.metadata
      const bindings = grants.filter(({ metadata }) => metadata.namespace === name)
      if (bindings.length === 0) return []
      const subject = `namespace/${name}`
      if (name !== UNITS_NAMESPACE && name !== 'kube-system') return about(subject, judgeIsolation(namespace, facts))
      const removals = bindings.map(
        ({ metadata }) => `flotilla delete rolebinding ${shellWord(metadata.name)} -n ${name}`,
      )
      return about(
        subject,
        failed("users have a role among the fleet's own objects; give them another namespace", ...removals),
      )
    })
  },
})

function isPerson({ kind, name }: Subject): boolean {
  return kind !== 'ServiceAccount' && (name === AUTHENTICATED_GROUP || !isSystemName(name))
}

function judgeIsolation(
  { metadata: { name, labels } }: Readonly<Namespace>,
  facts: Pick<Facts, 'networkPolicies' | 'pods'>,
): Finding | undefined {
  const fix = `flotilla set isolation ${name}`
  if ((labels?.[ENFORCE_LABEL] ?? 'privileged') === 'privileged') return failed('privileged pods are allowed', fix)
  const policies = facts.networkPolicies.filter(({ metadata }) => metadata.namespace === name)
  if (policies.length === 0) return failed('no NetworkPolicy', fix)
  const pods = facts.pods.filter((pod) => pod.metadata.namespace === name && isActive(pod))
  const open = pods.find(({ metadata }) => selectIngressPolicies(policies, metadata.labels ?? {}).length === 0)
  if (open === undefined) return undefined
  const problem = `no NetworkPolicy protects the pod ${open.metadata.name}`
  return policies.some(isUserPolicy)
    ? failed(`${problem}; extend your policies`, 'flotilla apply -f FILE')
    : failed(problem, fix)
}

const joinTokens = defineItem({
  id: 'join-tokens',
  title: 'No join token is left over',
  needs: ['joinTokens', 'now'],
  judge: ({ joinTokens: tokens, now }) =>
    tokens.flatMap((token) => {
      const { id, expiresAt, uses = Number.POSITIVE_INFINITY, usedBy } = token
      if (hasExpired(token, now.getTime()) || usedBy.length >= uses) return []
      const period = expiresAt ? `until ${formatTime(expiresAt)}` : 'forever'
      return about(id, failed(`hosts can join ${period}`, `flotilla token delete ${shellWord(id)}`))
    }),
})

export const SECURITY_ITEMS: readonly Item[] = [wireguard, legacyClients, unitWriters, tenants, joinTokens]
