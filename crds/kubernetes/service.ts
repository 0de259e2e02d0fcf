import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { ApiObject, ObjectOf, Violation } from '../kind/kind.ts'
import { StringMap } from '../kind/metadata.ts'
import { isRecord, recordAt, recordsAt } from '../kind/record.ts'
import { type AddressField, checkSpecialAddresses } from '../subnet/endpoint-address.ts'
import { forwardsAllPorts } from './docker-annotations.ts'
import { warnAboutSourceRanges } from './fields/service.ts'
import { checkServiceAliases, checkSharedNetworks } from './rules/docker-annotations.ts'
import { checkServiceFields } from './rules/network.ts'
import { hasNodePorts, SERVICE_ALLOCATOR } from './service-allocation.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, labelsText, NONE } from './shared/columns.ts'
import { atomic, atomicList, keyedList } from './shared/lists.ts'
import { dnsLabel, portName, serviceName } from './shared/names.ts'
import { CoreConditions, PortNumberOrName } from './shared/references.ts'
import { checkPortNumber, oneOf, violationIf } from './shared/violations.ts'

const Port = z.strictObject({
  name: z.string().optional().describe('Name of the port. Required if the Service has several ports.'),
  protocol: z.string().default('TCP').describe('TCP, UDP or SCTP.'),
  appProtocol: z.string().optional(),
  port: z.int().describe('Port that the Service exposes.'),
  targetPort: PortNumberOrName.optional().describe('Number or name of the port on the pod or unit. Defaults to port.'),
  nodePort: z.int().optional(),
})

const Status = z.strictObject({
  loadBalancer: z
    .strictObject({
      ingress: atomicList(
        z.strictObject({
          ip: z.string().optional(),
          hostname: z.string().optional(),
          ipMode: z.string().optional(),
          ports: atomicList(
            z.strictObject({ port: z.int(), protocol: z.string(), error: z.string().optional() }),
          ).optional(),
        }),
      ).optional(),
    })
    .optional(),
  conditions: CoreConditions.optional(),
})

export const Service = defineBuiltIn({
  group: '',
  version: 'v1',
  kind: 'Service',
  plural: 'services',
  shortNames: ['svc'],
  categories: ['all'],
  returnsDeletedObject: true,
  scope: 'Namespaced',
  status: true,
  description: 'A stable address for the pods and units that match a selector.',
  selectableFields: ['spec.clusterIP', 'spec.type'],
  subresources: [
    {
      name: 'proxy',
      group: '',
      version: 'v1',
      kind: 'ServiceProxyOptions',
      verbs: ['create', 'delete', 'get', 'patch', 'update'],
    },
  ],
  checkName: serviceName,
  fields: () => ({
    spec: z.strictObject({
      type: z.string().optional().describe('ClusterIP, NodePort, LoadBalancer or ExternalName.'),
      selector: atomic(StringMap).optional().describe('Labels of the pods and units to route to.'),
      ports: keyedList(Port, 'port', ['port', 'protocol']).optional(),
      clusterIP: z
        .string()
        .optional()
        .describe('Allocated automatically unless you specify a free address. "None" makes the Service headless.'),
      clusterIPs: atomicList(z.string()).optional(),
      ipFamilies: atomicList(z.string()).optional(),
      ipFamilyPolicy: z.string().optional(),
      externalIPs: atomicList(z.string()).optional(),
      externalName: z.string().optional().describe('DNS name that an ExternalName Service is an alias for.'),
      externalTrafficPolicy: z.string().optional(),
      internalTrafficPolicy: z.string().optional(),
      trafficDistribution: z
        .string()
        .optional()
        .describe('Prefers endpoints near the client: PreferSameZone (also called PreferClose) or PreferSameNode.'),
      sessionAffinity: z.string().optional().describe('None or ClientIP.'),
      sessionAffinityConfig: z
        .strictObject({ clientIP: z.strictObject({ timeoutSeconds: z.int().optional() }).optional() })
        .optional(),
      loadBalancerIP: z.string().optional(),
      loadBalancerSourceRanges: atomicList(z.string()).optional(),
      loadBalancerClass: z.string().optional(),
      allocateLoadBalancerNodePorts: z.boolean().optional(),
      healthCheckNodePort: z.int().optional(),
      publishNotReadyAddresses: z.boolean().optional(),
    }),
    status: Status.optional(),
  }),
  columns: [
    { name: 'Type', type: 'string', jsonPath: '.spec.type', description: 'Type of the Service.' },
    {
      name: 'Cluster-IP',
      type: 'string',
      jsonPath: '.spec.clusterIP',
      description: 'Address inside the cluster.',
      cell: (object) => String(recordAt(object, 'spec')?.clusterIP || NONE),
    },
    {
      name: 'External-IP',
      type: 'string',
      jsonPath: '.spec.externalIPs',
      description: 'External addresses.',
      cell: externalText,
    },
    { name: 'Port(s)', type: 'string', jsonPath: '.spec.ports', description: 'Port and protocol.', cell: portsText },
    AGE,
    {
      name: 'Selector',
      type: 'string',
      jsonPath: '.spec.selector',
      description: 'Labels of the pods and units to route to.',
      priority: 1,
      cell: (object) => labelsText(recordAt(object, 'spec')?.selector),
    },
  ],
  applyDefaults: completeService,
  check: checkService,
  ratcheted: (service) => [
    ...checkServiceFields(service),
    ...checkServiceAliases(service),
    ...checkSharedNetworks(service),
  ],
  warn: warnAboutSourceRanges,
  allocator: SERVICE_ALLOCATOR,
})
export type Service = ObjectOf<typeof Service>

function portsText(object: ApiObject): string {
  const ports = recordsAt(recordAt(object, 'spec'), 'ports')
  const texts = ports.map(({ port, nodePort, protocol }) => `${port}${nodePort ? `:${nodePort}` : ''}/${protocol}`)
  return texts.length === 0 ? NONE : texts.join(',')
}

function externalText(object: ApiObject): string {
  const {
    type,
    externalIPs = [],
    externalName,
  } = (object.spec ?? {}) as {
    type?: string
    externalIPs?: string[]
    externalName?: string
  }
  if (type === 'ExternalName') return externalName || NONE
  const ingress = recordsAt(recordAt(recordAt(object, 'status'), 'loadBalancer'), 'ingress')
  const balanced = type === 'LoadBalancer' ? ingress.map(({ ip, hostname }) => String(ip ?? hostname)) : []
  const all = [...balanced, ...externalIPs]
  return all.length > 0 ? all.join(',') : type === 'LoadBalancer' ? '<pending>' : NONE
}

const TYPES = ['ClusterIP', 'ExternalName', 'LoadBalancer', 'NodePort']
const PROTOCOLS = ['SCTP', 'TCP', 'UDP']
const CLIENT_AFFINITY_SECONDS = 10_800

/** Applies kube-apiserver's user-visible defaults. */
function completeService(object: ApiObject, previous: ApiObject | undefined): void {
  const { spec } = object
  object.status ??= { loadBalancer: {} }
  if (!isRecord(spec)) return
  setDefaults(spec, { type: 'ClusterIP', sessionAffinity: 'None' })
  completeAffinity(spec)
  for (const port of recordsAt(spec, 'ports')) {
    if (port.targetPort === 0 || port.targetPort === '') delete port.targetPort
    setDefaults(port, { protocol: 'TCP', targetPort: port.port })
  }
  dropUnsupportedFields(spec, recordAt(previous, 'spec'))
  keepNodePorts(spec, recordAt(previous, 'spec'))
  if (spec.type !== 'LoadBalancer') object.status = { ...recordAt(object, 'status'), loadBalancer: {} }
  if (spec.type === 'ExternalName') return
  const isExternal = spec.type !== 'ClusterIP' || (Array.isArray(spec.externalIPs) && spec.externalIPs.length > 0)
  setDefaults(spec, { internalTrafficPolicy: 'Cluster', ...(isExternal && { externalTrafficPolicy: 'Cluster' }) })
  if (spec.type === 'LoadBalancer') setDefaults(spec, { allocateLoadBalancerNodePorts: true })
  keepAddress(spec, recordAt(previous, 'spec'))
}

function completeAffinity(spec: Record<string, unknown>): void {
  if (spec.sessionAffinity === 'None') delete spec.sessionAffinityConfig
  if (spec.sessionAffinity !== 'ClientIP') return
  const { timeoutSeconds } = recordAt(recordAt(spec, 'sessionAffinityConfig'), 'clientIP') ?? {}
  if (timeoutSeconds === undefined)
    spec.sessionAffinityConfig = { clientIP: { timeoutSeconds: CLIENT_AFFINITY_SECONDS } }
}

const ROUTED = ['ClusterIP', 'LoadBalancer', 'NodePort']
/** Type-specific fields, with the types that support them. */
const TYPES_WITH: Readonly<Record<string, readonly string[]>> = {
  clusterIP: ROUTED,
  clusterIPs: ROUTED,
  ipFamilies: ROUTED,
  ipFamilyPolicy: ROUTED,
  externalTrafficPolicy: ['LoadBalancer', 'NodePort'],
  allocateLoadBalancerNodePorts: ['LoadBalancer'],
  healthCheckNodePort: ['LoadBalancer'],
  loadBalancerClass: ['LoadBalancer'],
}

/** When the type changes, drops the unchanged fields that the new type does not support. */
function dropUnsupportedFields(spec: Record<string, unknown>, previous: Record<string, unknown> | undefined): void {
  if (previous === undefined || previous.type === spec.type) return
  for (const [field, types] of Object.entries(TYPES_WITH))
    if (
      types.includes(String(previous.type)) &&
      !types.includes(String(spec.type)) &&
      isDeepStrictEqual(spec[field], previous[field])
    )
      delete spec[field]
}

/** An update that omits the cluster IP keeps it. */
function keepAddress(spec: Record<string, unknown>, previous: Record<string, unknown> | undefined): void {
  if (!spec.clusterIP && previous?.clusterIP) spec.clusterIP = previous.clusterIP
  if (!spec.clusterIP && Array.isArray(spec.clusterIPs)) spec.clusterIP = spec.clusterIPs[0]
  if (!spec.clusterIP) delete spec.clusterIP
  if (spec.clusterIP && spec.clusterIPs === undefined) spec.clusterIPs = [spec.clusterIP]
}

/**
 * An update that omits node ports keeps them, matched by port name. Changing to a type without node ports drops them.
 */
function keepNodePorts(spec: Record<string, unknown>, previous: Record<string, unknown> | undefined): void {
  const [ports, before] = [recordsAt(spec, 'ports'), recordsAt(previous, 'ports')]
  const previousNodePorts = new Set(before.map(({ nodePort }) => nodePort))
  if (!hasNodePorts(spec)) {
    if (ports.every(({ nodePort }) => !nodePort || previousNodePorts.has(nodePort)))
      for (const port of ports) delete port.nodePort
    return
  }
  const used = new Set(ports.map(({ nodePort }) => nodePort))
  for (const port of ports) {
    const kept = before.find(({ name }) => (name ?? '') === (port.name ?? ''))?.nodePort
    if (!port.nodePort) delete port.nodePort
    if (port.nodePort || !kept || used.has(kept)) continue
    port.nodePort = kept
    used.add(kept)
  }
}

function checkService(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  return [
    ...oneOf(['spec', 'type'], spec.type, TYPES),
    ...oneOf(['spec', 'sessionAffinity'], spec.sessionAffinity, ['ClientIP', 'None']),
    ...checkPorts(spec, forwardsAllPorts(object)),
    ...checkSpecialAddresses(externalIPsOf, object, previous),
    ...checkAddress(spec, recordAt(previous, 'spec')),
    ...(spec.type === 'ExternalName' ? checkExternalName(spec) : []),
  ]
}

function externalIPsOf(service: ApiObject): AddressField[] {
  const { externalIPs } = recordAt(service, 'spec') ?? {}
  return (Array.isArray(externalIPs) ? externalIPs : []).map((ip, at) => ({
    path: ['spec', 'externalIPs', at],
    value: String(ip),
  }))
}

function checkPorts(spec: Record<string, unknown>, hasAllPorts: boolean): Violation[] {
  const ports = recordsAt(spec, 'ports')
  const isHeadless = spec.clusterIP === 'None'
  const mayOmitPorts = spec.type === 'ExternalName' || isHeadless || (hasAllPorts && !hasNodePorts(spec))
  if (ports.length === 0 && !mayOmitPorts)
    return [{ path: ['spec', 'ports'], message: '', reason: 'FieldValueRequired' }]
  return [
    ...ports.flatMap((port, at) => checkPort(port, at, ports.length > 1)),
    ...checkUnique(ports),
    ...checkNodePorts(spec, ports),
  ]
}

function checkNodePorts(spec: Record<string, unknown>, ports: readonly Record<string, unknown>[]): Violation[] {
  const path = (at: number) => ['spec', 'ports', at, 'nodePort']
  const message = `may not be used when \`type\` is '${spec.type}'`
  if (!hasNodePorts(spec))
    return ports.flatMap(({ nodePort }, at) =>
      nodePort ? [{ path: path(at), message, reason: 'FieldValueForbidden' as const }] : [],
    )
  const keys = ports.map(({ nodePort, protocol }) => (nodePort ? `${protocol}/${nodePort}` : undefined))
  return keys.flatMap((key, at): Violation[] =>
    key === undefined || keys.indexOf(key) === at
      ? []
      : [{ path: path(at), message: '', reason: 'FieldValueDuplicate' }],
  )
}

function checkPort(port: Record<string, unknown>, at: number, named: boolean): Violation[] {
  const path = (field: string) => ['spec', 'ports', at, field]
  const violations: Violation[] = [...checkPortNumber(path('port'), port.port)]
  if (!port.name) {
    if (named) violations.push({ path: path('name'), message: '', reason: 'FieldValueRequired' })
  } else violations.push(...violationIf(path('name'), dnsLabel(String(port.name))))
  violations.push(...oneOf(path('protocol'), port.protocol, PROTOCOLS))
  if (typeof port.targetPort === 'number') violations.push(...checkPortNumber(path('targetPort'), port.targetPort))
  else if (port.targetPort !== undefined)
    violations.push(...violationIf(path('targetPort'), portName(String(port.targetPort))))
  return violations
}

function checkUnique(ports: readonly Record<string, unknown>[]): Violation[] {
  const names = new Set<unknown>()
  const numbers = new Set<string>()
  return ports.flatMap((port, at) => {
    const number = `${port.port}/${port.protocol}`
    const violations: Violation[] = []
    if (port.name && names.has(port.name))
      violations.push({ path: ['spec', 'ports', at, 'name'], message: '', reason: 'FieldValueDuplicate' })
    if (numbers.has(number))
      violations.push({
        path: ['spec', 'ports', at],
        value: { port: port.port, protocol: port.protocol },
        message: '',
        reason: 'FieldValueDuplicate',
      })
    names.add(port.name)
    numbers.add(number)
    return violations
  })
}

const ADDRESS = /^(\d{1,3}(\.\d{1,3}){3}|[0-9a-fA-F.]*:[0-9a-fA-F:.]*)$/

function checkAddress(spec: Record<string, unknown>, previous: Record<string, unknown> | undefined): Violation[] {
  const path = ['spec', 'clusterIPs', 0]
  const address = spec.clusterIP
  if (!address) return []
  if (spec.type === 'ExternalName')
    return [
      {
        path: ['spec', 'clusterIPs'],
        message: 'may not be set for ExternalName services',
        reason: 'FieldValueForbidden',
      },
    ]
  if (address !== 'None' && !ADDRESS.test(String(address)))
    return [{ path, value: address, message: 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)' }]
  if (previous?.clusterIP && previous.type !== 'ExternalName' && previous.clusterIP !== address)
    return [{ path, value: address, message: 'may not change once set' }]
  const [first, second] = Array.isArray(spec.clusterIPs) ? spec.clusterIPs : []
  if (first !== address) return [{ path, value: first, message: 'first value must match `clusterIP`' }]
  const message = 'this cluster is not configured for dual-stack services: there is one IP only'
  return second === undefined ? [] : [{ path: ['spec', 'clusterIPs', 1], value: second, message }]
}

function checkExternalName({ externalName }: Record<string, unknown>): Violation[] {
  const path = ['spec', 'externalName']
  if (!externalName) return [{ path, message: '', reason: 'FieldValueRequired' }]
  const labels = String(externalName).replace(/\.$/, '').split('.')
  return violationIf(
    path,
    labels.map(dnsLabel).find((problem) => problem !== undefined),
  )
}
