/** The keys of machines, their drains and their updates. */
import { annotation, finalizer, type KeyDeclaration, label, taint } from './declaration.ts'

export const DRAIN_TAINT = 'flotilla.dev/drain'
export const EVICT_FROM_ANNOTATION = 'flotilla.dev/evict-from'
export const MOVED_FROM = 'flotilla.dev/moved-from'
export const MOVED_UNREADY = 'flotilla.dev/moved-unready'
export const REMOVED_MACHINE = 'flotilla.dev/removed-machine'
export const REPAIRED_ANNOTATION = 'flotilla.dev/repaired'
/**
 * It becomes inert after the reboot, and needs no cleanup. The update controller queues the machine for a lock,
 * whatever its release, and sets `desiredUpdate` to its current version with `allowReboot`.
 */
export const REBOOT_REQUEST = 'flotilla.dev/reboot'
export const REBOOT_STRATEGY_LABEL = 'flotilla.dev/reboot-strategy'
export const REBOOT_WINDOW_LABEL = 'flotilla.dev/reboot-window'
export const UPDATE_GROUP_LABEL = 'flotilla.dev/update-group'
export const REBOOT_LOCK_ANNOTATION = 'flotilla.dev/update-turn'
export const UPDATE_UNDO = 'flotilla.dev/update-undo'
export const POSTPONED_ANNOTATION = 'flotilla.dev/update-postponed'
export const DRAINED_OWNERS = 'flotilla.dev/update-drained'
export const AWAITED_PODS = 'flotilla.dev/update-awaited-pods'
export const REBOOT_BLOCKED = 'flotilla.dev/reboot-blocked'
export const UPGRADE_FINALIZER = 'flotilla.dev/upgrade'

export function declareMachineKeys(): KeyDeclaration[] {
  return [
    taint(
      DRAIN_TAINT,
      { on: ['Machine'], writers: ['user', 'command', 'controller'], value: 'text', isPublic: true },
      'With `NoSchedule`, drains a cordoned machine; a value is the number of units to move at once.',
    ),
    annotation(
      EVICT_FROM_ANNOTATION,
      { on: ['Unit'], writers: ['server', 'command'], value: 'name', undo: 'forget' },
      'The machine to move the unit off, for an eviction or a rebalance.',
    ),
    annotation(
      MOVED_FROM,
      { on: ['Unit'], writers: ['controller'], value: 'name', undo: 'forget' },
      'The machine that the unit was moved off, until it is available elsewhere.',
    ),
    annotation(
      MOVED_UNREADY,
      { on: ['Unit'], writers: ['controller'], value: 'boolean', undo: 'forget' },
      'The unit was not ready before its move, so the drain does not wait for its readiness.',
    ),
    annotation(
      REMOVED_MACHINE,
      { on: ['Lease'], writers: ['controller'], value: 'uid', undo: 'none' },
      'A Machine that is being deleted; the Lease is deleted once that Machine is gone.',
    ),
    annotation(
      REPAIRED_ANNOTATION,
      { on: ['Machine'], writers: ['user', 'command'], value: 'time', undo: 'restore', isPublic: true },
      'If it equals `status.isolation.failedAt`, that failure causes no hold-back, and the count is cleared.',
    ),
    annotation(
      REBOOT_REQUEST,
      { on: ['Machine'], writers: ['command'], value: 'text', undo: 'forget', isPublic: true },
      "Requests a coordinated reboot while it equals the machine's boot ID.",
    ),
    label(
      REBOOT_STRATEGY_LABEL,
      { on: ['Machine'], writers: ['user', 'agent'], value: ['reboot', 'etcd-lock', 'off'], isPublic: true },
      "Cloud-config's `reboot-strategy`; with `off`, the machine reboots only after `flotilla reboot`.",
    ),
    label(
      REBOOT_WINDOW_LABEL,
      { on: ['Machine'], writers: ['agent'], value: 'text', isPublic: true },
      "Cloud-config's reboot window as `START_LENGTH`, for the selector of an UpdatePolicy.",
    ),
    label(
      UPDATE_GROUP_LABEL,
      { on: ['Machine'], writers: ['agent'], value: 'text', isPublic: true },
      "Cloud-config's `update.group`.",
    ),
    annotation(
      REBOOT_LOCK_ANNOTATION,
      { on: ['Machine'], writers: ['controller'], value: 'time', undo: 'forget' },
      "When the machine's reboot lock began.",
    ),
    annotation(
      UPDATE_UNDO,
      { on: ['Machine'], writers: ['controller'], value: ['cordon', 'drain'], undo: 'forget' },
      'The change to revert when the reboot lock ends; absent if the machine was already draining.',
    ),
    annotation(
      POSTPONED_ANNOTATION,
      { on: ['Machine'], writers: ['controller'], value: 'time', undo: 'forget' },
      "The machine's reboot lock was revoked, and it gets no other before this time.",
    ),
    annotation(
      DRAINED_OWNERS,
      { on: ['Machine'], writers: ['controller'], value: 'list', undo: 'forget' },
      'The controller UID of each pod that was ready before the drain.',
    ),
    annotation(
      AWAITED_PODS,
      { on: ['Machine'], writers: ['controller'], value: 'text', undo: 'forget' },
      'The drained pods that must be ready on the machine again before its update succeeds.',
    ),
    annotation(
      REBOOT_BLOCKED,
      { on: ['Machine'], writers: ['controller'], value: 'text', undo: 'restore' },
      'Why the last attempt to reboot was given up, until the machine no longer needs the reboot.',
    ),
    finalizer(
      UPGRADE_FINALIZER,
      { on: ['Upgrade'], writers: ['controller'] },
      'Keeps a deleted Upgrade, and with it the suspension of reboots, until no host is installing.',
    ),
  ]
}
