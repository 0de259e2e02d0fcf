/** The items about updates and monitoring. */
import type { UpdatePolicy } from '../../../crds/index.ts'
import { type NotificationReceiver, urlSecretOf } from '../../../crds/notification/receiver.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { strategyOf } from '../../../lib/domain/update/reboot-locks.ts'
import { assignMachines } from '../../../lib/domain/update/reboot-membership.ts'
import { about, defineItem, exempt, type Finding, failed, type Item, unknown } from '../item.ts'
import type { CommandPart } from '../remedies.ts'
import { HOST_FACTS, judgeHosts, usesSystemImages } from './hosts.ts'

const SET_WINDOW = 'flotilla update window 02:00'

const updateWindow = defineItem({
  id: 'update-window',
  title: 'Machines reboot for updates in a maintenance window',
  needs: ['updatePolicies', 'machines'],
  judge({ updatePolicies, machines }) {
    if (updatePolicies.length === 0)
      return [failed('there is no UpdatePolicy, so no machine reboots for its updates', SET_WINDOW)]
    const memberships = assignMachines(updatePolicies, machines)
    const covered = new Set([...memberships.values()].flatMap((membership) => membership.machines))
    const inUse = updatePolicies.filter(({ metadata }) => memberships.get(metadata.name)?.machines.length !== 0)
    const noPolicy = failed('not selected by an UpdatePolicy', `${SET_WINDOW} --policy other-machines`)
    return [
      ...inUse.flatMap((policy) => about(`updatepolicy/${policy.metadata.name}`, judgePolicy(policy))),
      ...machines.filter((machine) => !covered.has(machine)).flatMap(({ metadata }) => about(metadata.name, noPolicy)),
    ]
  },
})

function judgePolicy(policy: Readonly<UpdatePolicy>): Finding | undefined {
  const { metadata, spec } = policy
  if (strategyOf(policy) !== 'coordinated')
    return failed(
      `with "strategy: ${spec.strategy}", reboots are not coordinated; remove it from the manifest`,
      'flotilla apply -f FILE',
    )
  if (!spec.windows?.length) return failed('machines may reboot at any time', `${SET_WINDOW} --policy ${metadata.name}`)
  return spec.paused ? failed('paused', `flotilla update resume ${metadata.name}`) : undefined
}

const autoUpdates = defineItem({
  id: 'auto-updates',
  title: 'Hosts install package updates, and leave the reboots to the fleet',
  needs: [...HOST_FACTS, 'machines'],
  judge: (facts) =>
    judgeHosts(facts, ({ apt, isInstalled }, name) => {
      if (usesSystemImages(facts.machines, name)) return exempt('updated with system images')
      if (apt === undefined || !isInstalled) return unknown('only installed hosts with apt can be checked')
      const fix: CommandPart = { prefix: 'flotilla machine auto-updates', args: [name] }
      if (!apt.installsUpdates) return failed('unattended-upgrades is missing or turned off', fix)
      return apt.rebootsItself ? failed('unattended-upgrades reboots without a drain or a reboot lock', fix) : undefined
    }),
})

const notifications = defineItem({
  id: 'notifications',
  title: 'Problems reach a receiver that has a heartbeat',
  needs: ['receivers', 'heartbeatSecrets'],
  judge({ receivers, heartbeatSecrets }) {
    const monitored = receivers.filter(({ metadata }) => heartbeatSecrets.includes(urlSecretOf(metadata.name).name))
    if (monitored.length > 0)
      return monitored.flatMap((receiver) => about(receiver.metadata.name, judgeDelivery(receiver)))
    const message =
      receivers.length > 0
        ? 'no receiver has a heartbeat, so an outage of the whole fleet goes unnoticed'
        : 'there is no receiver'
    return [
      failed(
        message,
        'flotilla notify add NAME --format FORMAT --url URL --heartbeat-url HEARTBEAT_URL',
        'flotilla notify test NAME',
      ),
    ]
  },
})

function judgeDelivery({ metadata, status }: Readonly<NotificationReceiver>): Finding | undefined {
  const test = `flotilla notify test ${metadata.name}`
  const ready = findCondition(status?.conditions, 'Ready')
  if (ready?.status === 'False') return failed(`delivery fails: ${ready.message}`, test)
  return status?.completedTest ? undefined : failed('no test message was sent yet', test)
}

export const MAINTENANCE_ITEMS: readonly Item[] = [updateWindow, autoUpdates, notifications]
