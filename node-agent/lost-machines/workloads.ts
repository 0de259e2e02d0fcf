/** Distinguishes the processes of Units and pods from the host's own. */
import { readTextOrEmpty } from '../../lib/os/files.ts'
import type { SubsystemState } from '../machine/subsystem-state.ts'
import { hasContainer } from '../pods/observed-pod.ts'
import { unitNameOf } from '../units/bound-units.ts'

export function isWorkloadProcess(
  pid: string,
  { pods, listUnits }: Pick<SubsystemState, 'pods' | 'listUnits'>,
): boolean {
  const cgroups = readTextOrEmpty(`/proc/${pid}/cgroup`)
  const containerIDs: string[] = cgroups.match(/\b[0-9a-f]{64}\b/g) ?? []
  if (containerIDs.some((id) => pods.some((pod) => hasContainer(pod, id)))) return true
  const names = new Set(cgroups.split(/[/\n]/))
  return (listUnits?.() ?? []).some((unit) => names.has(unitNameOf(unit)))
}
