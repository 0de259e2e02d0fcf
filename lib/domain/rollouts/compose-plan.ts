/** Checks that the parts of a Compose plan fit together, which the executor relies on. Pure. */
import type { ComposePlan } from '../../../crds/rollout/compose-plan.ts'
import type { RolloutSpec } from '../../../crds/rollout/rollout.ts'
import { namespaceName } from '../compose/names.ts'

const hasRepeats = (values: readonly unknown[]): boolean => new Set(values).size < values.length

/** Undefined if the Rollout has a consistent plan, or none. */
export function findComposePlanError({ project, steps, command }: RolloutSpec): string | undefined {
  const plan = command?.compose
  if (plan === undefined) return undefined
  const { services, obsolete, supersededSecrets, history, mountRecord } = plan
  if (project !== namespaceName(plan.project)) return 'spec.project must be the namespace of its project'
  if (plan.stateDigest === undefined) return 'stateDigest is required'
  if ([...Object.values(history), mountRecord].some((record) => record !== undefined && !record?.metadata))
    return 'its records must be objects'
  if (hasRepeats([...obsolete, ...supersededSecrets, ...services.flatMap(({ replaced }) => replaced)]))
    return 'it deletes an object twice'
  const objectCount = steps.flatMap(({ apply = [] }) => apply).length
  return findIndexError(plan, objectCount) ?? findOrderError(plan)
}

function findIndexError({ shared, services, unchanged }: ComposePlan, objectCount: number): string | undefined {
  const used = [...shared, ...services.flatMap(({ workload, resources }) => [workload, ...resources])]
  const unknown = [...used, ...unchanged].find((index) => index >= objectCount)
  if (unknown !== undefined) return `it refers to object ${unknown}, but the steps have only ${objectCount}`
  const isEachUsedOnce = used.length === objectCount && !hasRepeats(used)
  return isEachUsedOnce ? undefined : 'each object must be shared, or belong to one service'
}

function findOrderError({ services }: ComposePlan): string | undefined {
  const earlier = new Set<string>()
  for (const { name, dependsOn } of services) {
    if (earlier.has(name)) return `two services are named ${name}`
    const unknown = dependsOn.find(({ service }) => !earlier.has(service))
    if (unknown) return `service ${name} depends on ${unknown.service}, which is not an earlier service`
    earlier.add(name)
  }
  return undefined
}
