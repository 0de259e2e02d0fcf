/** The items about each application. Probes, replicas and budgets matter to those that a Service sends traffic to. */

import { isTemplate } from '../../../crds/unit/unit-name.ts'
import { isParent, parentUid } from '../../../crds/unit/unit-set.ts'
import { formatRef, type ObjectRef } from '../../../lib/domain/diagnosis/report.ts'
import { budgetSelects } from '../../../lib/domain/workloads/disruption.ts'
import { mayLeaveState } from '../../../lib/domain/workloads/unit-failover.ts'
import { shellWord } from '../../../lib/os/shell-quoting.ts'
import { APPLICATION_FACTS, type Application, type ApplicationFacts, listApplications } from '../applications.ts'
import { suggestReplication } from '../databases.ts'
import type { Facts } from '../facts.ts'
import { about, defineItem, exempt, type Finding, failed, type Item, unknown } from '../item.ts'
import type { CommandPart } from '../remedies.ts'

type ReplicaFacts = Pick<Facts, 'autoscalers' | 'budgets'>

const SPREAD = '--spread'
const BUDGET = '--max-unavailable 1'

function judgeApplications(
  facts: ApplicationFacts,
  judge: (application: Application, all: readonly Application[]) => Finding | undefined,
): Finding[] {
  const all = listApplications(facts)
  return all.flatMap((application) => about(formatRef(application.object), judge(application, all)))
}

function setCommand({ object }: Pick<Application, 'object'>, ...args: string[]): CommandPart {
  return { prefix: `flotilla set application ${shellWord(formatRef(object))}`, args }
}

/** A rollout may put all new pods on one machine, and spreading them afterwards would take a second one. */
function rolloutCommand(application: Application, ...args: string[]): CommandPart[] {
  const { object, replicas: count = 0, services, spreadsOverMachines, hasData, isPinned } = application
  const isMovable = object.kind === 'Deployment' && !hasData && !isPinned
  const needsRule = isMovable && count > 1 && services.length > 0 && !spreadsOverMachines
  const change = setCommand(application, ...args)
  return needsRule ? [change, { ...setCommand(application, SPREAD), anticipates: 'replicas' }] : [change]
}

/** `change` is what the service needs in its Compose file. */
function failedInComposeFile({ namespace }: Application, problem: string, change: string): Finding {
  return failed(`${problem}; in the Compose file, add ${change}`, `flotilla compose -p ${namespace} up --wait`)
}

const requests = defineItem({
  id: 'requests',
  title: 'Applications request CPU and memory',
  needs: APPLICATION_FACTS,
  judge: (facts) =>
    judgeApplications(facts, (application) => {
      const { missingRequests } = application
      if (missingRequests.length === 0) return undefined
      const top = application.object.kind === 'Unit' ? 'flotilla top units' : 'flotilla top pods -A'
      const problem = `no request for ${missingRequests.join(' and ')}; "${top}" shows the usage`
      if (application.isCompose)
        return failedInComposeFile(application, problem, '"cpus" and "memory" to "deploy.resources.reservations"')
      const flags = missingRequests.map((resource) => `--${resource} ${resource.toUpperCase()}`)
      return failed(problem, ...rolloutCommand(application, ...flags))
    }),
})

const probes = defineItem({
  id: 'probes',
  title: 'Applications behind a Service have a readiness probe',
  needs: APPLICATION_FACTS,
  judge: (facts) =>
    judgeApplications(facts, (application) => {
      if (application.hasProbe || application.services.length === 0) return undefined
      const port = application.services
        .flatMap(({ spec }) => spec.ports ?? [])
        .find(({ protocol }) => protocol === 'TCP')
      if (port === undefined) return exempt('no Service has a TCP port to probe')
      if (application.isCompose) return failedInComposeFile(application, 'no readiness probe', 'a "healthcheck"')
      return failed(
        'no readiness probe',
        ...rolloutCommand(application, `--probe-port ${port.targetPort ?? port.port}`),
      )
    }),
})

const replicas = defineItem({
  id: 'replicas',
  title: 'Applications behind a Service run on at least two machines',
  needs: [...APPLICATION_FACTS, 'autoscalers', 'budgets'],
  judge: (facts) => judgeApplications(facts, (application, all) => judgeReplicas(application, all, facts)),
})

function judgeReplicas(
  application: Application,
  all: readonly Application[],
  facts: ReplicaFacts,
): Finding | undefined {
  const { object, namespace, services } = application
  if (application.replicatesData) return judgeReplicatedData(application, facts)
  if (services.length === 0) return undefined
  const autoscaler = facts.autoscalers.find(
    ({ metadata, spec: { scaleTargetRef: target } }) =>
      metadata.namespace === namespace && target.kind === object.kind && target.name === object.name,
  )
  if (autoscaler && (autoscaler.spec.minReplicas ?? 1) < 2 && !application.hasData)
    return failed('the autoscaler may leave only one replica', ...scaleUpCommand(application, 2, facts))

  // Separate Units, or a canary, are replicas of each other if they serve the same Services.
  const peers = all.filter((other) => services.every((service) => other.services.includes(service)))
  const placements = peers.flatMap(({ members }) => members.flatMap(({ machine }) => machine || []))
  if (new Set(placements).size > 1) return undefined
  if (application.isPinned)
    return exemptWithAdvice('pinned to a machine, and down whenever that machine is', application)
  if (application.replicas === 1) return judgeSingleReplica(application, facts)
  if (placements.length < 2)
    return failed('fewer than two replicas are scheduled', `flotilla why ${shellWord(formatRef(object))}`)
  if (application.hasData)
    return failed(`all replicas have their data on ${placements[0]}`, 'flotilla volume move VOLUME --to MACHINE')
  const needsRule = application.isScalable && !application.spreadsOverMachines
  return failed(
    `all replicas run on ${placements[0]}`,
    needsRule ? setCommand(application, SPREAD) : 'flotilla rebalance',
  )
}

/** Two members on one machine are lost together, which costs a set of three its quorum. */
function judgeReplicatedData(application: Application, facts: ReplicaFacts): Finding | undefined {
  if (application.replicas === 1) return failed('only one member', ...scaleUpCommand(application, 3, facts))
  const placements = application.members.flatMap(({ machine }) => machine || [])
  if (placements.length < 2)
    return failed('fewer than two members are scheduled', `flotilla why ${shellWord(formatRef(application.object))}`)
  const crowded = placements.find((machine) => {
    const count = placements.filter((other) => other === machine).length
    return count > 1 && count >= placements.length / 2
  })
  if (crowded === undefined) return undefined
  return failed(`at least half of the members are on ${crowded}`, 'flotilla volume move VOLUME --to MACHINE')
}

function exemptWithAdvice(message: string, application: Application): Finding {
  const advice = suggestReplication(application)
  return exempt(advice ? `${message}; ${advice}` : message)
}

function scaleUpCommand(application: Application, count: number, facts: ReplicaFacts): CommandPart[] {
  const { spreadsOverMachines, hasData, services } = application
  const spread = spreadsOverMachines || hasData ? [] : [SPREAD]
  const scale = setCommand(application, ...spread, `--replicas ${count}`)
  const needsBudget = services.length > 0 && findBudgets(application, facts.budgets).length === 0
  return needsBudget ? [scale, { ...setCommand(application, BUDGET), anticipates: 'budgets' }] : [scale]
}

function judgeSingleReplica(application: Application, facts: ReplicaFacts): Finding {
  if (application.mayLeaveState) return reportUnprotectedState(application.object)
  if (application.hasData)
    return exemptWithAdvice(
      'one replica with its own data, which is unavailable while its machine is down',
      application,
    )
  if (application.isExclusive) return exempt('an exclusive unit, which restarts on another machine')
  if (application.isCompose) return judgeSingleComposeReplica(application)
  if (application.isScalable) return failed('only one replica', ...scaleUpCommand(application, 2, facts))
  return failed(
    'a single unit; replace it with a template NAME@.service that has "replicas: 2"',
    'flotilla apply -f FILE',
  )
}

/** Every Compose service has a Service for its name, even a scheduler, whose second replica would repeat its jobs. */
function judgeSingleComposeReplica(application: Application): Finding {
  const hasPorts = application.services.some(({ spec }) => spec.ports?.length)
  return hasPorts
    ? failedInComposeFile(application, 'only one replica', '"replicas: 2" to "deploy"')
    : exempt('one replica without a published port, which restarts on another machine')
}

const budgets = defineItem({
  id: 'budgets',
  title: 'Replicas behind a Service have a PodDisruptionBudget that allows drains',
  needs: [...APPLICATION_FACTS, 'budgets'],
  judge: (facts) => judgeApplications(facts, (application) => judgeBudget(application, facts.budgets)),
})

function findBudgets({ object, namespace, labels }: Application, all: Facts['budgets']): Facts['budgets'] {
  const member = { metadata: { name: object.name, labels } }
  return all.filter((budget) => budget.metadata.namespace === namespace && budgetSelects(budget, member))
}

function judgeBudget(application: Application, all: Facts['budgets']): Finding | undefined {
  const { namespace, replicas: count, services } = application
  if (count === undefined) return undefined // a drain does not evict it
  const [budget, second] = findBudgets(application, all)
  const fix = setCommand(application, BUDGET)
  if (budget === undefined) return count > 1 && services.length > 0 ? failed('no budget', fix) : undefined
  const { metadata, status } = budget
  if (second)
    return failed(
      `the budgets ${metadata.name} and ${second.metadata.name} overlap`,
      `flotilla delete poddisruptionbudget ${shellWord(second.metadata.name)} -n ${namespace}`,
    )
  const { observedGeneration, desiredHealthy = 0, expectedPods = 0 } = status ?? {}
  if (observedGeneration !== metadata.generation || expectedPods === 0)
    return unknown(`the budget ${metadata.name} has not counted the replicas yet`)
  return desiredHealthy < expectedPods
    ? undefined
    : failed(`the budget ${metadata.name} never allows an eviction, so it blocks reboots`, fix)
}

const unitState = defineItem({
  id: 'unit-state',
  title: 'Units stay with their state',
  needs: ['units'],
  judge: ({ units }) =>
    units.flatMap((unit) => {
      const { name } = unit.metadata
      const isPlainTemplate = isTemplate(unit.spec.unitName ?? name) && !isParent(unit)
      if (isPlainTemplate || parentUid(unit) || !mayLeaveState(unit)) return []
      const object: ObjectRef = { kind: 'Unit', name }
      return about(formatRef(object), reportUnprotectedState(object))
    }),
})

function reportUnprotectedState(object: ObjectRef): Finding {
  return failed(
    'a failover or a drain starts it without its state; add "failover: none", or "disposableState: true" if that is harmless',
    setCommand({ object }, '--failover none'),
  )
}

export const APPLICATION_ITEMS: readonly Item[] = [requests, probes, replicas, budgets, unitState]
