/** Finds the external secrets and configs without which the replacement of a container would wait forever. */
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import { SECRETS } from '../../../lib/client/resources.ts'
import { readObjectIfExists } from '../../../lib/domain/operations/client/objects.ts'
import { isServiceWorkload, type ProjectState, podTemplate } from '../../../lib/domain/operations/compose/state.ts'
import type { Client } from '../../../lib/domain/operations/workloads/members.ts'
import type { ServicePlan } from './plan.ts'

/** A new service may wait for its Secret, whose namespace the first apply creates. */
export async function checkExternalSecrets(
  { api, signal }: Client,
  service: ServicePlan,
  state: ProjectState,
): Promise<string[]> {
  const { namespace } = state
  const { object: workload } = service.workload
  if (!state.own.some((each) => isServiceWorkload(each) && each.name === workload.metadata.name)) return []
  const generated = new Set(
    service.resources.filter(({ object }) => object.kind === SECRETS.kind).map(({ object }) => object.metadata.name),
  )
  const sources = recordsAt(podTemplate(workload).spec, 'volumes')
    .map((volume) => recordAt(volume, 'secret'))
    .filter((source) => source !== undefined)
  const external = sources.filter(({ secretName }) => !generated.has(String(secretName)))
  const problems = await Promise.all(
    external.map(async (source) => {
      const name = String(source.secretName)
      const data = recordAt(await readObjectIfExists(api, SECRETS, name, { namespace, signal }), 'data') ?? {}
      const missing = recordsAt(source, 'items').find(({ key }) => !Object.hasOwn(data, String(key)))
      if (missing === undefined) return []
      const command = `kubectl create secret generic ${name} -n ${namespace} --from-file=${missing.key}=FILE`
      return `service ${service.name}: its new container needs the key ${missing.key} of secret/${name}; create it with: ${command}`
    }),
  )
  return problems.flat()
}
