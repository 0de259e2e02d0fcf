/** Builds the minimal merge patch for a Machine's update. Pure. */

import { isDeepStrictEqual } from 'node:util'
import { REBOOT_LOCK_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { EventDetails } from '../../lib/controller/events.ts'
import { REBOOTING_PHASES } from '../../lib/domain/update/rebooting.ts'
import { type Desired, type MachinePatch, restoreMachine } from './reboot-lock.ts'

export interface Change {
  readonly machine: Readonly<Machine>
  readonly body: Readonly<Record<string, unknown>>
  readonly reason: string
  /** The reboot lock that the change depends on. It is verified before the write. */
  readonly lock?: { readonly policy: string; readonly holder: string; readonly bootID: string }
  /** The Event to record. */
  readonly event?: EventDetails
}

/** Returns undefined if nothing changes. An undefined `desired` keeps the machine on its current release. */
export function buildChange(
  machine: Readonly<Machine>,
  desired: Desired | undefined,
  marks: MachinePatch | undefined,
  reason: string,
): Change | undefined {
  const current = machine.spec?.desiredUpdate
  const isSameRelease =
    isDeepStrictEqual({ ...current }, { ...desired }) && (current === undefined) === (desired === undefined)
  if (isSameRelease && marks === undefined) return undefined
  const gone = Object.fromEntries(Object.keys(current ?? {}).map((field) => [field, null]))
  const desiredUpdate = desired === undefined ? null : { ...gone, ...desired }
  const spec = { ...marks?.spec, ...(!isSameRelease && { desiredUpdate }) }
  const body = { ...(marks && { metadata: { annotations: marks.annotations } }), spec }
  return { machine, body, reason }
}

/** Restores a machine that no policy selects anymore, unless it is rebooting. */
export function buildCleanupChange(machine: Readonly<Machine>): Change | undefined {
  const { desiredUpdate } = machine.spec ?? {}
  if (!hasUpdateState(machine) || REBOOTING_PHASES.has(machine.status?.update?.phase)) return undefined
  const left = desiredUpdate?.policy === undefined ? desiredUpdate : undefined
  return buildChange(machine, left, restoreMachine(machine), 'no policy selects it anymore')
}

/** Whether this controller has modified the machine for a policy. */
export function hasUpdateState(machine: Readonly<Machine> | undefined): boolean {
  return (
    machine?.spec?.desiredUpdate?.policy !== undefined ||
    machine?.metadata.annotations?.[REBOOT_LOCK_ANNOTATION] !== undefined
  )
}
