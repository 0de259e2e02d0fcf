/**
 * Node is a view of Machine for Kubernetes tools, so that `kubectl get nodes`, `describe node`, `cordon`, `taint` and
 * `drain` work. Nodes are not stored: reads and writes go to the Machine.
 */
import * as z from 'zod'
import type { ApiObject, Column, Kind, Metadata, ObjectOf } from '../kind/kind.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { Machine } from '../machine/machine.ts'
import { checkValue } from './label-rules.ts'
import { type Labels, nodeLabels, wellKnownLabels } from './node-labels.ts'
import { applyNodeStatus, checkStatus, ignoredStatusFields, NodeStatus, projectStatus } from './node-status.ts'
import { distinct, qualifiedName, ruleTable } from './rules/table.ts'
import { defineBuiltIn } from './shared/built-in.ts'
import { AGE, NONE, textOr } from './shared/columns.ts'
import { atomicList } from './shared/lists.ts'
import { oneOf } from './shared/violations.ts'

const Taint = z.strictObject({
  key: z.string().min(1),
  value: z.string().optional(),
  effect: z.string(),
  timeAdded: z.string().optional(),
})

const UNKNOWN = '<unknown>'

const NODE_COLUMNS: readonly Column[] = [
  {
    name: 'Status',
    type: 'string',
    jsonPath: '.status.conditions[?(@.type=="Ready")].status',
    description: 'Whether the node is ready and schedulable.',
    cell: statusText,
  },
  {
    name: 'Roles',
    type: 'string',
    jsonPath: '.metadata.labels',
    description: "Roles from the node's labels.",
    cell: rolesText,
  },
  AGE,
  {
    name: 'Version',
    type: 'string',
    jsonPath: '.status.nodeInfo.kubeletVersion',
    description: 'Kubernetes version that the agent implements, followed by its own version.',
  },
  address('Internal-IP', 'InternalIP', 'Address inside the cluster.'),
  address('External-IP', 'ExternalIP', 'External address.'),
  information('OS-Image', 'osImage', 'Operating system.'),
  information('Kernel-Version', 'kernelVersion', 'Kernel release.'),
  information('Container-Runtime', 'containerRuntimeVersion', 'Container runtime and its version.'),
]

export const Node = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Node',
  plural: 'nodes',
  shortNames: ['no'],
  scope: 'Cluster',
  description: 'A view of a Machine for Kubernetes tools.',
  status: true,
  subresources: [{ name: 'proxy', group: '', version: 'v1', kind: 'NodeProxyOptions', verbs: ['get'] }],
  selectableFields: ['spec.unschedulable'],
  view: { of: Machine as unknown as Kind, allowsCreate: true, project: projectNode, applyToSource: applyNodeToMachine },
  fields: () => ({
    spec: z
      .strictObject({
        unschedulable: z
          .boolean()
          .optional()
          .describe('If true, no new units or pods are scheduled on the node (kubectl cordon).'),
        taints: atomicList(Taint)
          .optional()
          .describe('Taints that repel units and pods without a matching toleration.'),
        podCIDR: z.string().optional(),
        podCIDRs: atomicList(z.string()).optional(),
        providerID: z.string().optional(),
        externalID: z.string().optional(),
        configSource: z.record(z.string(), z.unknown()).optional(),
      })
      .optional(),
    status: NodeStatus.optional(),
  }),
  columns: NODE_COLUMNS,
  check: (object) => [
    ...recordsAt(recordAt(object, 'spec'), 'taints').flatMap(({ effect }, at) =>
      oneOf(['spec', 'taints', at, 'effect'], effect, ['NoExecute', 'NoSchedule', 'PreferNoSchedule']),
    ),
    ...checkStatus(object),
  ],
  ratcheted: ruleTable({
    'spec.taints': distinct('key', 'effect'),
    'spec.taints[].key': qualifiedName,
    'spec.taints[].value': (path, value) => checkValue(path, value ?? ''),
  }),
  warn: warnAboutNode,
})
export type Node = ObjectOf<typeof Node>

function warnAboutNode(node: ApiObject, previous: ApiObject | undefined): string[] {
  const { unschedulable: _unschedulable, taints: _taints, ...unstored } = recordAt(node, 'spec') ?? {}
  const ofSpec = Object.keys(unstored).map((field) => `spec.${field}: ignored, because a Machine has no such field`)
  if (previous === undefined)
    return [...ofSpec, `node ${node.metadata.name} is not ready until a machine joins the fleet with this name`]
  const ofStatus = ignoredStatusFields(node, previous).map(
    (field) => `${field}: the change is ignored; only conditions and extended resources can be written`,
  )
  return [...ofSpec, ...ofStatus]
}

export function projectNode(source: ApiObject): ApiObject {
  const machine = source as unknown as Machine
  const { spec, status = {} } = machine
  return {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: projectMetadata(machine),
    spec: {
      ...(spec?.unschedulable && { unschedulable: true }),
      ...(spec?.taints?.length && { taints: spec.taints }),
    },
    status: projectStatus(status),
  }
}

function projectMetadata(machine: Machine): Metadata {
  const { managedFields: _fields, generation: _generation, labels: _labels, ...metadata } = machine.metadata
  return { ...metadata, labels: nodeLabels(machine) }
}

/** Copies labels, annotations, finalizers, cordon, taints and the writable part of the status to the Machine. */
export function applyNodeToMachine(source: ApiObject, node: ApiObject): ApiObject {
  const machine = source as unknown as Machine
  const { labels, annotations, finalizers, resourceVersion, ...metadata } = machine.metadata
  const { unschedulable, taints } = (node.spec ?? {}) as { unschedulable?: boolean; taints?: unknown[] }
  const { unschedulable: _before, taints: _taints, ...others } = machine.spec ?? {}
  const spec = { ...others, ...(unschedulable && { unschedulable }), ...(taints?.length && { taints }) }
  return {
    ...source,
    metadata: {
      ...metadata,
      ...kept({ labels: ownLabels(machine, node), annotations: node.metadata.annotations }),
      ...kept({ finalizers: node.metadata.finalizers }),
      ...(node.metadata.uid && { uid: node.metadata.uid }),
      ...(node.metadata.resourceVersion && { resourceVersion: node.metadata.resourceVersion }),
    },
    // Adding an empty spec would cause a needless write.
    ...((machine.spec !== undefined || Object.keys(spec).length > 0) && { spec }),
    ...(node.status !== undefined && { status: applyNodeStatus(machine, (node as Node).status) }),
  }
}

/** The node's labels without those that the view added. */
function ownLabels(machine: Machine, node: ApiObject): Labels {
  const added = wellKnownLabels(machine)
  const own = machine.metadata.labels ?? {}
  return Object.fromEntries(
    Object.entries(node.metadata.labels ?? {}).filter(([key, value]) => key in own || added[key] !== value),
  )
}

function kept(fields: { readonly [Field in keyof Metadata]?: Metadata[Field] | undefined }): Partial<Metadata> {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value && Object.keys(value).length > 0))
}

function statusText(node: ApiObject): string {
  const ready = recordsAt(recordAt(node, 'status'), 'conditions').find(({ type }) => type === 'Ready')
  const word = ready === undefined ? 'Unknown' : ready.status === 'True' ? 'Ready' : 'NotReady'
  return recordAt(node, 'spec')?.unschedulable === true ? `${word},SchedulingDisabled` : word
}

const ROLE = 'node-role.kubernetes.io/'

function rolesText({ metadata }: ApiObject): string {
  const labels = Object.entries(metadata.labels ?? {})
  const roles = labels.flatMap(([key, value]) => {
    if (key.startsWith(ROLE) && key.length > ROLE.length) return key.slice(ROLE.length)
    return key === 'kubernetes.io/role' && value !== '' ? value : []
  })
  return roles.length > 0 ? roles.sort().join(',') : NONE
}

function address(name: string, type: string, description: string): Column {
  const cell = (node: ApiObject) => {
    const found = recordsAt(recordAt(node, 'status'), 'addresses').find((one) => one.type === type)
    return textOr(found?.address, NONE)
  }
  return { name, type: 'string', jsonPath: '.status.addresses', description, priority: 1, cell }
}

function information(name: string, field: string, description: string): Column {
  const cell = (node: ApiObject) => textOr(recordAt(recordAt(node, 'status'), 'nodeInfo')?.[field], UNKNOWN)
  return { name, type: 'string', jsonPath: `.status.nodeInfo.${field}`, description, priority: 1, cell }
}
