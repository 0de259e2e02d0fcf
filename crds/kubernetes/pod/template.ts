/** Pod templates, which reuse the schema, defaults and validation of Pod. */
import * as z from 'zod'
import type { ApiObject, Column, Kind, Path, Violation } from '../../kind/kind.ts'
import { type Selector, selects } from '../../kind/label-selector.ts'
import { ObjectMeta } from '../../kind/metadata.ts'
import { isRecord, type Json, recordAt, recordsAt } from '../../kind/record.ts'
import { checkLabelKey, checkLabels } from '../label-rules.ts'
import { defineBuiltIn } from '../shared/built-in.ts'
import { labelsText, selectorText } from '../shared/columns.ts'
import { unsupported } from '../shared/violations.ts'
import { forbidEphemeralContainers } from './ephemeral.ts'
import { checkPodFields } from './field-rules.ts'
import { applyPodSpecDefaults, checkPodSpec, checkQuantities, PodSpec } from './spec.ts'

export const PodTemplateSpec = z.strictObject({
  metadata: ObjectMeta.optional().describe('Labels and annotations that each pod gets.'),
  spec: PodSpec.optional(),
})

/** `owner` has a field `template`. */
export function applyTemplateDefaults(owner: unknown): void {
  const template = recordAt(owner, 'template')
  if (template === undefined) return
  const metadata = recordAt(template, 'metadata') ?? {}
  template.metadata = { creationTimestamp: null, ...metadata }
  if (isRecord(template.spec)) applyPodSpecDefaults(template.spec)
}

/** A selector that does not match its template would make the controller create pods forever. */
export function checkSelector(kind: string, spec: Json, template: Json | undefined): Violation[] {
  const declaredSelector = recordAt(spec, 'selector') ?? {}
  const isPlain = !('matchLabels' in declaredSelector || 'matchExpressions' in declaredSelector)
  const selector: Selector = isPlain ? { matchLabels: declaredSelector as Record<string, string> } : declaredSelector
  if (Object.keys(selector.matchLabels ?? {}).length + (selector.matchExpressions ?? []).length === 0)
    return [{ path: ['spec', 'selector'], message: `empty selector is invalid for ${kind.toLowerCase()}` }]
  const labels = (recordAt(recordAt(template, 'metadata'), 'labels') ?? {}) as Record<string, string>
  if (template === undefined || selects(selector, labels)) return []
  const path = ['spec', 'template', 'metadata', 'labels']
  return [{ path, value: labels, message: '`selector` does not match template `labels`' }]
}

/** `path` locates the template. `restarts` lists the restart policies that its owner supports. */
export function checkTemplate(template: Json | undefined, path: Path, restarts: readonly string[]): Violation[] {
  const spec = recordAt(template, 'spec') ?? {}
  const at = [...path, 'spec']
  const violations = [
    ...checkPodSpec(spec),
    ...checkQuantities(spec),
    ...forbidEphemeralContainers(spec, 'ephemeral containers not allowed in pod template'),
  ].map((violation): Violation => ({ ...violation, path: [...at, ...violation.path.slice(1)] }))
  const isKnown = ['Always', 'Never', 'OnFailure'].includes(String(spec.restartPolicy))
  if (isKnown && !restarts.includes(String(spec.restartPolicy)))
    violations.push(unsupported([...at, 'restartPolicy'], restarts))
  return violations
}

const TEMPLATE_PATHS: ReadonlyMap<string, readonly string[]> = new Map([
  ['PodTemplate', ['template']],
  ['CronJob', ['spec', 'jobTemplate', 'spec', 'template']],
  ...['DaemonSet', 'Deployment', 'Job', 'ReplicaSet', 'ReplicationController', 'StatefulSet'].map(
    (kind): [string, string[]] => [kind, ['spec', 'template']],
  ),
])

/** The path of the pod template in objects of a built-in kind; undefined if the kind has none. */
export function templatePath(kind: string): readonly string[] | undefined {
  return TEMPLATE_PATHS.get(kind)
}

export function hasTemplate({ builtIn, kind }: Kind): boolean {
  return builtIn === true && TEMPLATE_PATHS.has(kind)
}

/** The pod template of a workload or PodTemplate. */
export function templateOf(object: ApiObject): Json | undefined {
  return templatePath(object.kind)?.reduce<Json | undefined>(recordAt, object)
}

/** The ratcheted rules of every kind with a pod template. */
export function checkTemplateFields(object: ApiObject): Violation[] {
  const template = templateOf(object)
  const at = templatePath(object.kind) ?? []
  const labels = checkLabels(['metadata', 'labels'], recordAt(recordAt(template, 'metadata'), 'labels'))
  const annotations = Object.keys(recordAt(template?.metadata, 'annotations') ?? {}).flatMap((key) =>
    checkLabelKey(['metadata', 'annotations'], key.toLowerCase()),
  )
  return [...labels, ...annotations, ...checkPodFields(template ?? {})].map((violation) => ({
    ...violation,
    path: [...at, ...violation.path],
  }))
}

export const TEMPLATE_COLUMNS: readonly Column[] = [
  containers('Containers', 'name', 'Names of the containers.'),
  containers('Images', 'image', 'Images of the containers.'),
]

export const SELECTOR_COLUMN: Column = {
  name: 'Selector',
  type: 'string',
  jsonPath: '.spec.selector',
  description: 'Label selector for the pods.',
  priority: 1,
  cell: (object) => selectorText(recordAt(object, 'spec')?.selector),
}

function containers(name: string, field: string, description: string): Column {
  const cell = (object: ApiObject) => {
    const spec = recordAt(object, 'spec')
    // A CronJob nests the pod template inside its Job template.
    const owner = recordAt(recordAt(spec, 'jobTemplate'), 'spec') ?? spec ?? object
    const template = recordAt(owner, 'template')
    return recordsAt(recordAt(template, 'spec'), 'containers')
      .map((container) => String(container[field] ?? ''))
      .join(',')
  }
  return { name, type: 'string', jsonPath: '.spec.template.spec.containers', description, priority: 1, cell }
}

export const PodTemplate = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'PodTemplate',
  plural: 'podtemplates',
  scope: 'Namespaced',
  generation: true,
  returnsDeletedObject: true,
  description: 'A reusable template for creating pods.',
  storedOnly: 'is stored, but no built-in controller creates pods from it',
  fields: () => ({ template: PodTemplateSpec.optional() }),
  columns: [
    ...TEMPLATE_COLUMNS.map((column) => ({ ...column, priority: 0 })),
    {
      name: 'Pod Labels',
      type: 'string',
      jsonPath: '.template.metadata.labels',
      description: 'Labels of the pods.',
      cell: (object) => labelsText(recordAt(recordAt(object, 'template'), 'metadata')?.labels),
    },
  ],
  applyDefaults: applyTemplateDefaults,
  ratcheted: checkTemplateFields,
  check: (object) => checkTemplate(recordAt(object, 'template'), ['template'], ['Always', 'Never', 'OnFailure']),
})
