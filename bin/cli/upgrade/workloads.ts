/** Reads the state of a host that is compared before and after its upgrade. */
import { Pod, Unit } from '../../../crds/index.ts'
import type { Kind, ObjectOf } from '../../../crds/kind/kind.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import type { Workload } from '../../../lib/update/health-gates.ts'
import * as podState from '../../../lib/workloads/pod-state.ts'
import { isActive, isInDesiredState, isServing } from '../../../lib/workloads/unit-state.ts'
import type { Session } from '../client/session.ts'

export type Reader = Pick<Session, 'api' | 'signal'>

export async function list<K extends Kind>({ api, signal }: Reader, kind: K, filter = ''): Promise<ObjectOf<K>[]> {
  const { items } = await typedClient(api).list(kind, { fieldSelector: filter, signal })
  return [...items]
}

/** The units and pods that are meant to keep running on a machine, as its agent reports them. */
export async function listWorkloads(reader: Reader, machine: string | undefined): Promise<Workload[]> {
  if (machine === undefined) return []
  const units = (await list(reader, Unit, `spec.machineName=${machine}`)).map((unit) => ({
    name: `unit ${unit.metadata.name}`,
    isRunning: !!unit.metadata.deletionTimestamp || (isActive(unit) ? isServing(unit) : isInDesiredState(unit)),
  }))
  const pods = (await list(reader, Pod, `spec.nodeName=${machine}`))
    .filter(({ metadata, spec }) => !metadata.deletionTimestamp && (spec.restartPolicy ?? 'Always') === 'Always')
    .map((pod) => ({ name: `pod ${pod.metadata.namespace}/${pod.metadata.name}`, isRunning: podState.isReady(pod) }))
  return [...units, ...pods]
}
