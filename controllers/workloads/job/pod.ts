/** Builds a Job's pod. An Indexed Job's pod gets its index as a label, annotation, environment variable and hostname. */
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { type PodTemplate, podFromTemplate } from '../shared/pods.ts'
import { INDEX } from './indexes.ts'
import { TRACKING_FINALIZER } from './tracking-finalizer.ts'

const VARIABLE = 'JOB_COMPLETION_INDEX'

export function newPod(job: Readonly<Job>, index: number | undefined): Draft<typeof Pod> {
  const draft = podFromTemplate(job, job.spec.template as PodTemplate)
  const metadata = { ...draft.metadata, finalizers: [...(draft.metadata.finalizers ?? []), TRACKING_FINALIZER] }
  if (index === undefined) return { ...draft, metadata }
  const own = { [INDEX]: String(index) }
  const name = job.metadata.name
  return {
    metadata: {
      ...metadata,
      generateName: `${name.slice(0, 56 - String(index).length)}-${index}-`,
      labels: { ...metadata.labels, ...own },
      annotations: { ...metadata.annotations, ...own },
    },
    spec: withIndex({ hostname: `${name}-${index}`.slice(0, 63), ...draft.spec } as Pod['spec']),
  }
}

function withIndex(spec: Pod['spec']): Pod['spec'] {
  const variable = {
    name: VARIABLE,
    valueFrom: { fieldRef: { apiVersion: 'v1', fieldPath: `metadata.labels['${INDEX}']` } },
  }
  const withVariable = <C extends Pod['spec']['containers'][number]>(container: C): C =>
    container.env?.some(({ name }) => name === VARIABLE)
      ? container
      : { ...container, env: [...(container.env ?? []), variable] }
  const { initContainers } = spec
  return {
    ...spec,
    ...(initContainers && { initContainers: initContainers.map(withVariable) }),
    containers: spec.containers.map(withVariable),
  }
}
