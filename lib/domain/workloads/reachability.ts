/** Whether other machines can reach a replica. One that they cannot reach is no substitute for one that they can. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { describeIsolation, isIsolated } from '../machines/network-isolation.ts'

export type FindMachine = (name: string) => Readonly<Machine> | undefined

export function isPodCutOff({ spec }: Readonly<Pod>, findMachine: FindMachine): boolean {
  return isIsolated(findMachine(spec.nodeName ?? ''))
}

/** A unit without ports is behind no Service, so it does not depend on the pod network. */
export function isUnitCutOff({ spec }: Readonly<Unit>, findMachine: FindMachine): boolean {
  return Boolean(spec.ports?.length) && isIsolated(findMachine(spec.machineName ?? ''))
}

/** Says why a replica on an isolated machine is no substitute for another. */
export function describeCutOff(replica: string, machineName: string | undefined, findMachine: FindMachine): string {
  return `${replica} is ${describeIsolation(findMachine(machineName ?? ''))} on ${machineName}`
}
