/** The rules for a fleet of 0.3.0 or older. Pure. */
import { selects } from '../../../../crds/kind/label-selector.ts'
import { podLevelResources } from '../../../../crds/kubernetes/pod/pod-resources.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { NETWORK_READY } from '../../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../../lib/domain/machines/state.ts'
import { isRunningUnready } from '../../../../lib/domain/workloads/unit-state.ts'
import { defineRule, type Rule } from './rule.ts'
import { findWorkloads, haveSameNamespace, isOwnerless, WORKLOADS } from './workloads.ts'

const before = '0.4.0'

export const RULES_BEFORE_0_4: readonly Rule[] = [
  defineRule({
    before,
    since: '0.3.0',
    reads: ['backupRepositories', 'volumeBackups'],
    find: ({ backupRepositories, volumeBackups }) => {
      const hasVolumeBackup = volumeBackups.some(({ status }) => status?.phase === 'Completed')
      return backupRepositories.filter(({ status }) => hasVolumeBackup || status?.serverBackup?.lastSuccessTime)
    },
    subject: 'repositories with backups of 0.3.0',
    advice:
      'those may be empty or inconsistent; after the upgrade, follow "Moves and backups of 0.3.0" in docs/operations/upgrading.md',
  }),
  defineRule({
    before,
    since: '0.3.0',
    reads: ['backupRepositories'],
    find: ({ backupRepositories }) =>
      backupRepositories.filter(({ status }) => status?.retention?.error?.includes('setpriv')),
    subject: 'repositories whose retention fails because of setpriv',
    advice: 'their backups begin to expire; review the retention of each BackupPolicy before the upgrade',
  }),
  defineRule({
    before,
    reads: ['machines'],
    find: ({ machines }) =>
      machines.filter(({ status }) => findCondition(status?.conditions, NETWORK_READY)?.status === 'False'),
    subject: 'machines whose pod network is not ready',
    advice: 'they may be isolated, and lose their traffic and workloads; repair them before the upgrade',
  }),
  defineRule({
    before,
    reads: ['machines'],
    find: ({ machines }) => machines.filter((machine) => !isMachineReady(machine)),
    subject: 'machines that are not Ready',
    advice:
      'after the upgrade, their hosts can renew an expired certificate and rejoin; remove the Machines of hosts that you have discarded',
  }),
  defineRule({
    before,
    reads: ['deployments', 'replicaSets', 'statefulSets', 'budgets'],
    find: ({ deployments, replicaSets, statefulSets, budgets }) => {
      const sets = [...deployments, ...replicaSets.filter(isOwnerless), ...statefulSets]
      const withOneReady = sets.filter(({ spec, status }) => (spec.replicas ?? 1) > 1 && status?.readyReplicas === 1)
      return withOneReady.filter((set) => {
        const selectors = budgets
          .filter((each) => haveSameNamespace(each, set))
          .flatMap(({ spec }) => spec?.selector ?? [])
        return !selectors.some((selector) => selects(selector, set.spec.template?.metadata?.labels ?? {}))
      })
    },
    subject: 'replicated workloads with only one ready pod',
    advice:
      'a drain waits for a second one; if the others are never ready, add a PodDisruptionBudget with "minAvailable: 0"',
  }),
  defineRule({
    before,
    reads: ['units'],
    find: ({ units }) => units.filter((unit) => unit.spec.readinessProbe && isRunningUnready(unit)),
    subject: 'Units whose readinessProbe fails',
    advice: 'rollouts and reboots wait for them; correct the probe or the Unit',
  }),
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) =>
      findWorkloads(fleet, ({ initContainers = [] }) =>
        initContainers.some(({ restartPolicy, resources }) => {
          const amounts = { ...resources?.limits, ...resources?.requests }
          return restartPolicy === 'Always' && Object.keys(amounts).length > 0
        }),
      ),
    subject: 'workloads whose sidecars have requests',
    advice: "those are added to the pod's requests; check that the machines have the capacity",
  }),
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) => findWorkloads(fleet, ({ resourceClaims = [] }) => resourceClaims.length > 0),
    subject: 'workloads with resourceClaims',
    advice: 'their new pods are not scheduled; remove the field',
  }),
  defineRule({
    before,
    reads: WORKLOADS,
    find: (fleet) => findWorkloads(fleet, (spec) => podLevelResources(spec) !== undefined),
    subject: 'workloads with pod-level resources',
    advice: 'those begin to take effect; check their values',
  }),
  defineRule({
    before,
    reads: ['services'],
    find: ({ services }) => services.filter(({ spec }) => spec.trafficDistribution),
    subject: 'Services with trafficDistribution',
    advice: 'it begins to take effect; check its value',
  }),
]
