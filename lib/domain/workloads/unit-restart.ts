/** The rule that a restart must not start a unit that was stopped on purpose. */
import type { Unit } from '../../../crds/unit/unit.ts'

/** A unit that is only loaded may still be running, such as the service of a socket. */
export function findRestartRefusal({ metadata, spec, status }: Readonly<Unit>): string | undefined {
  const isRunning = ['active', 'reloading'].includes(status?.systemd?.activeState ?? '')
  if (spec.desiredState === 'launched' || isRunning) return undefined
  return `${metadata.name} is not launched (desiredState ${spec.desiredState}): flotilla start ${metadata.name}`
}
