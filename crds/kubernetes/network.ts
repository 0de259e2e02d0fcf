/** NetworkPolicy, Ingress and IngressClass. */
import * as z from 'zod'
import type { ApiObject, Kind, ObjectOf, Path, Violation } from '../kind/kind.ts'
import { LabelSelector } from '../kind/metadata.ts'
import { type Json, recordAt, recordsAt } from '../kind/record.ts'
import { Endpoints } from './endpoints.ts'
import { checkLabelSelector } from './label-rules.ts'
import { checkIngressClassFields, checkIngressFields, checkPolicyFields } from './rules/network.ts'
import { defineBuiltIn, setDefaults } from './shared/built-in.ts'
import { AGE, NONE, selectorText } from './shared/columns.ts'
import { atomic, atomicList } from './shared/lists.ts'
import { portName } from './shared/names.ts'
import { PortNumberOrName } from './shared/references.ts'
import { checkPortNumber, oneOf, required, violationIf } from './shared/violations.ts'

const text = z.string().optional()
const PROTOCOLS = ['SCTP', 'TCP', 'UDP']
const shared = { group: 'networking.k8s.io', version: 'v1', generation: true } as const

const Peers = atomicList(
  z.strictObject({
    podSelector: atomic(LabelSelector).optional(),
    namespaceSelector: atomic(LabelSelector).optional(),
    ipBlock: z.strictObject({ cidr: z.string(), except: atomicList(z.string()).optional() }).optional(),
  }),
).optional()
const PolicyPorts = atomicList(
  z.strictObject({ protocol: text, port: PortNumberOrName.optional(), endPort: z.int().optional() }),
).optional()

export const NetworkPolicy = defineBuiltIn({
  ...shared,
  kind: 'NetworkPolicy',
  plural: 'networkpolicies',
  shortNames: ['netpol'],
  scope: 'Namespaced',
  description: 'Restricts the traffic that pods may receive and send.',
  fields: () => ({
    spec: z
      .strictObject({
        podSelector: atomic(LabelSelector).default({}),
        policyTypes: atomicList(z.string()).optional(),
        ingress: atomicList(z.strictObject({ from: Peers, ports: PolicyPorts })).optional(),
        egress: atomicList(z.strictObject({ to: Peers, ports: PolicyPorts })).optional(),
      })
      .optional(),
  }),
  columns: [
    {
      name: 'Pod-Selector',
      type: 'string',
      jsonPath: '.spec.podSelector',
      description: 'Pods that the policy applies to.',
      cell: ({ spec }) => selectorText(recordAt(spec, 'podSelector')),
    },
    AGE,
  ],
  applyDefaults: (object) => {
    const spec = recordAt(object, 'spec')
    if (spec === undefined) return
    setDefaults(spec, {
      podSelector: {},
      policyTypes: recordsAt(spec, 'egress').length > 0 ? ['Ingress', 'Egress'] : ['Ingress'],
    })
    for (const rule of [...recordsAt(spec, 'ingress'), ...recordsAt(spec, 'egress')])
      for (const port of recordsAt(rule, 'ports')) setDefaults(port, { protocol: 'TCP' })
  },
  ratcheted: (policy) => [...checkPolicySelectors(policy), ...checkPolicyFields(policy)],
  check: (object) => {
    const spec = recordAt(object, 'spec') ?? {}
    const types = Array.isArray(spec.policyTypes) ? spec.policyTypes : []
    return [
      ...checkPolicyRules(spec, 'ingress', 'from'),
      ...checkPolicyRules(spec, 'egress', 'to'),
      ...types.flatMap((type, at) => oneOf(['spec', 'policyTypes', at], type, ['Egress', 'Ingress'])),
    ]
  },
})

export type NetworkPolicy = ObjectOf<typeof NetworkPolicy>

function checkPolicySelectors({ spec }: ApiObject): Violation[] {
  const ofPeer = (peer: Json, path: Path) =>
    ['podSelector', 'namespaceSelector'].flatMap((field) => checkLabelSelector([...path, field], recordAt(peer, field)))
  const ofRules = (direction: string, peers: string) =>
    recordsAt(spec, direction).flatMap((rule, at) =>
      recordsAt(rule, peers).flatMap((peer, index) => ofPeer(peer, ['spec', direction, at, peers, index])),
    )
  const own = checkLabelSelector(['spec', 'podSelector'], recordAt(spec, 'podSelector'))
  return [...own, ...ofRules('ingress', 'from'), ...ofRules('egress', 'to')]
}

function checkPolicyRules(spec: Json, direction: string, peers: string): Violation[] {
  return recordsAt(spec, direction).flatMap((rule, at) => {
    const path = ['spec', direction, at]
    return [
      ...recordsAt(rule, 'ports').flatMap((port, index) => checkPolicyPort(port, [...path, 'ports', index])),
      ...recordsAt(rule, peers).flatMap((peer, index) => checkPeer(peer, [...path, peers, index])),
    ]
  })
}

function checkPolicyPort({ protocol, port, endPort }: Json, path: Path): Violation[] {
  const violations = oneOf([...path, 'protocol'], protocol, PROTOCOLS)
  if (typeof port === 'number') violations.push(...checkPortNumber([...path, 'port'], port))
  else if (port !== undefined) violations.push(...violationIf([...path, 'port'], portName(String(port))))
  if (endPort !== undefined && Number(endPort) < Number(port))
    violations.push({ path: [...path, 'endPort'], message: 'must be greater than or equal to `port`' })
  return violations
}

const CIDR = /^(\d{1,3}(\.\d{1,3}){3}\/([12]?\d|3[0-2])|[0-9a-fA-F.]*:[0-9a-fA-F:.]*\/(\d{1,2}|1[01]\d|12[0-8]))$/

function checkPeer(peer: Json, path: Path): Violation[] {
  const block = recordAt(peer, 'ipBlock')
  if (Object.keys(peer).length === 0) return [{ ...required(...path), message: 'must specify a peer' }]
  if (block === undefined) return []
  if ('podSelector' in peer || 'namespaceSelector' in peer)
    return [{ path, message: 'may not specify both ipBlock and another peer', reason: 'FieldValueForbidden' }]
  const message = 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)'
  return CIDR.test(String(block.cidr)) ? [] : [{ path: [...path, 'ipBlock', 'cidr'], message }]
}

const Backend = z.strictObject({
  service: z
    .strictObject({
      name: z.string(),
      port: z.strictObject({ name: text, number: z.int().optional() }).optional(),
    })
    .optional(),
  resource: atomic(z.strictObject({ apiGroup: text, kind: z.string(), name: z.string() })).optional(),
})

/** The API versions of Ingress differ only in the form of a backend. */
export function routingFields<T extends z.ZodType>(backend: T) {
  return {
    tls: atomicList(z.strictObject({ hosts: atomicList(z.string()).optional(), secretName: text })).optional(),
    rules: atomicList(
      z.strictObject({
        host: text,
        http: z.strictObject({ paths: atomicList(z.strictObject({ path: text, pathType: text, backend })) }).optional(),
      }),
    ).optional(),
  }
}

export const Ingress = defineBuiltIn({
  ...shared,
  kind: 'Ingress',
  plural: 'ingresses',
  shortNames: ['ing'],
  scope: 'Namespaced',
  status: true,
  subresources: [
    { name: 'check', group: 'networking.k8s.io', version: 'v1', kind: 'Ingress', verbs: ['get'] },
    { name: 'log', group: 'networking.k8s.io', version: 'v1', kind: 'Ingress', verbs: ['get'] },
  ],
  description: 'Rules for routing external HTTP requests to Services.',
  fields: () => ({
    spec: z
      .strictObject({
        ingressClassName: text,
        defaultBackend: Backend.optional(),
        ...routingFields(Backend),
      })
      .optional(),
    status: z
      .strictObject({
        loadBalancer: z
          .strictObject({
            ingress: atomicList(
              z.strictObject({
                ip: text,
                hostname: text,
                ports: atomicList(z.strictObject({ port: z.int(), protocol: z.string(), error: text })).optional(),
              }),
            ).optional(),
          })
          .optional(),
      })
      .optional(),
  }),
  columns: [
    {
      name: 'Class',
      type: 'string',
      jsonPath: '.spec.ingressClassName',
      description: 'Name of the IngressClass.',
      cell: ({ spec, metadata }) =>
        String(
          recordAt({ spec }, 'spec')?.ingressClassName ?? metadata.annotations?.['kubernetes.io/ingress.class'] ?? NONE,
        ),
    },
    {
      name: 'Hosts',
      type: 'string',
      jsonPath: '.spec.rules',
      description: 'Host names of the rules.',
      cell: hostsText,
    },
    {
      name: 'Address',
      type: 'string',
      jsonPath: '.status.loadBalancer.ingress',
      description: 'Address of the load balancer.',
      cell: ({ status }) =>
        recordsAt(recordAt(status, 'loadBalancer'), 'ingress')
          .map(({ ip, hostname }) => String(ip ?? hostname))
          .join(','),
    },
    {
      name: 'Ports',
      type: 'string',
      jsonPath: '.spec.tls',
      description: 'Ports that accept requests.',
      cell: ({ spec }) => (recordsAt(spec, 'tls').length > 0 ? '80, 443' : '80'),
    },
    AGE,
  ],
  applyDefaults: (object) => {
    object.status ??= { loadBalancer: {} }
  },
  check: checkIngress,
  ratcheted: checkIngressFields,
})

function hostsText({ spec }: ApiObject): string {
  const hosts = recordsAt(spec, 'rules').flatMap(({ host }) => (host ? [String(host)] : []))
  return hosts.length === 0
    ? '*'
    : hosts.length > 3
      ? `${hosts.slice(0, 3).join(',')} + ${hosts.length - 3} more...`
      : hosts.join(',')
}

function checkIngress(object: ApiObject): Violation[] {
  const spec = recordAt(object, 'spec') ?? {}
  const rules = recordsAt(spec, 'rules')
  const backend = recordAt(spec, 'defaultBackend')
  if (rules.length === 0 && backend === undefined)
    return [{ path: ['spec'], message: 'either `defaultBackend` or `rules` must be specified' }]
  return [
    ...(backend ? checkBackend(backend, ['spec', 'defaultBackend']) : []),
    ...rules.flatMap((rule, at) =>
      recordsAt(recordAt(rule, 'http'), 'paths').flatMap((one, index) =>
        checkPath(one, ['spec', 'rules', at, 'http', 'paths', index]),
      ),
    ),
  ]
}

const PATH_TYPES = ['Exact', 'ImplementationSpecific', 'Prefix']

function checkPath(rule: Json, path: Path): Violation[] {
  const violations = checkBackend(recordAt(rule, 'backend') ?? {}, [...path, 'backend'])
  if (rule.pathType === undefined)
    return [{ ...required(...path, 'pathType'), message: 'pathType must be specified' }, ...violations]
  violations.push(...oneOf([...path, 'pathType'], rule.pathType, PATH_TYPES))
  const isFree = rule.pathType === 'ImplementationSpecific' && !rule.path
  if (!isFree && !String(rule.path ?? '').startsWith('/'))
    violations.push({ path: [...path, 'path'], value: rule.path ?? '', message: 'must be an absolute path' })
  return violations
}

function checkBackend(backend: Json, path: Path): Violation[] {
  const service = recordAt(backend, 'service')
  const resource = recordAt(backend, 'resource')
  if (service && resource) return [{ path, message: 'cannot set both resource and service backends' }]
  if (resource) return []
  if (service === undefined) return [{ ...required(...path), message: 'must specify a backend' }]
  const { name, number } = recordAt(service, 'port') ?? {}
  const at = [...path, 'service', 'port']
  if (name && number) return [{ path: at, message: 'cannot set both port name & port number' }]
  if (name) return violationIf([...at, 'name'], portName(String(name)))
  return number
    ? checkPortNumber([...at, 'number'], number)
    : [{ ...required(...at), message: 'port name or number is required' }]
}

export const IngressClass = defineBuiltIn({
  ...shared,
  kind: 'IngressClass',
  plural: 'ingressclasses',
  scope: 'Cluster',
  description: 'Names the controller that implements a class of Ingresses.',
  fields: () => ({
    spec: z
      .strictObject({
        controller: text,
        parameters: z
          .strictObject({ apiGroup: text, kind: z.string(), name: z.string(), scope: text, namespace: text })
          .optional(),
      })
      .optional(),
  }),
  columns: [
    {
      name: 'Controller',
      type: 'string',
      jsonPath: '.spec.controller',
      description: 'Controller that implements the class.',
    },
    {
      name: 'Parameters',
      type: 'string',
      jsonPath: '.spec.parameters',
      description: 'Object with additional configuration.',
      cell: ({ spec }) => {
        const { apiGroup, kind, name } = recordAt(spec, 'parameters') ?? {}
        return kind === undefined ? NONE : `${String(kind)}${apiGroup ? `.${String(apiGroup)}` : ''}/${String(name)}`
      },
    },
    AGE,
  ],
  applyDefaults: (object) => setDefaults(recordAt(recordAt(object, 'spec'), 'parameters'), { scope: 'Cluster' }),
  check: ({ spec }, previous) => {
    const before = recordAt(previous, 'spec')?.controller
    const isChanged = before !== undefined && before !== (spec as { controller?: string } | undefined)?.controller
    return violationIf(['spec', 'controller'], isChanged ? 'field is immutable' : undefined)
  },
  ratcheted: checkIngressClassFields,
})

export const NETWORK: readonly Kind[] = [NetworkPolicy, Ingress, IngressClass, Endpoints]
