/** A container of a pod: its shape, what is filled into it, and what is refused, in a kube-apiserver's words. */
import * as z from 'zod'
import type { Violation } from '../../kind.ts'
import { Quantity } from '../../metadata.ts'
import { quantityNumber } from '../../quantity.ts'
import { fill, recordAt, recordsAt } from '../built-in.ts'
import { atomic, atomicList, keyedList } from '../lists.ts'
import { environmentName, portName } from '../names.ts'
import { PortNumberOrName } from '../references.ts'
import { because, checkPortNumber, oneOf, required } from '../violations.ts'
import { ContainerSecurityContext } from './security.ts'

const Quantities = z.record(z.string(), Quantity)

/** What a container asks for and may use. */
export const Resources = z.strictObject({
  limits: Quantities.optional().describe('The most that may be used, by resource: cpu, memory …'),
  requests: Quantities.optional().describe('What is set aside; the limits where it is left out.'),
  claims: keyedList(z.strictObject({ name: z.string(), request: z.string().optional() }), 'name').optional(),
})

/** What is done to a container to learn something of it, or to tell it something. */
const handlers = {
  exec: z
    .strictObject({ command: atomicList(z.string()).optional() })
    .optional()
    .describe('A command in the container; 0 is success.'),
  httpGet: z
    .strictObject({
      host: z.string().optional(),
      path: z.string().optional(),
      port: PortNumberOrName,
      scheme: z.enum(['HTTP', 'HTTPS']).optional(),
      httpHeaders: atomicList(z.strictObject({ name: z.string(), value: z.string() })).optional(),
    })
    .optional()
    .describe('An HTTP request; 200 to 399 is success.'),
  tcpSocket: z
    .strictObject({ host: z.string().optional(), port: PortNumberOrName })
    .optional()
    .describe('A connection; that it opens is success.'),
}

export const Probe = z.strictObject({
  ...handlers,
  grpc: z.strictObject({ port: z.int(), service: z.string().optional() }).optional(),
  initialDelaySeconds: z.int().optional(),
  timeoutSeconds: z.int().optional(),
  periodSeconds: z.int().optional(),
  successThreshold: z.int().optional(),
  failureThreshold: z.int().optional(),
  terminationGracePeriodSeconds: z.int().optional(),
})
const PROBE_HANDLERS = ['exec', 'grpc', 'httpGet', 'tcpSocket']

const LifecycleHandler = z.strictObject({ ...handlers, sleep: z.strictObject({ seconds: z.int() }).optional() })
const LIFECYCLE_HANDLERS = ['exec', 'httpGet', 'sleep', 'tcpSocket']

const Lifecycle = z.strictObject({
  postStart: LifecycleHandler.optional().describe('Done right after the container started.'),
  preStop: LifecycleHandler.optional().describe('Done before it is told to end.'),
  stopSignal: z.string().optional(),
})

const KeySelector = atomic(
  z.strictObject({ name: z.string().default(''), key: z.string(), optional: z.boolean().optional() }),
)
export const FieldSelector = atomic(z.strictObject({ apiVersion: z.string().default('v1'), fieldPath: z.string() }))
export const ResourceFieldSelector = atomic(
  z.strictObject({
    containerName: z.string().optional(),
    resource: z.string(),
    divisor: Quantity.default('0'),
  }),
)

const Variable = z.strictObject({
  name: z.string(),
  value: z.string().optional(),
  valueFrom: z
    .strictObject({
      configMapKeyRef: KeySelector.optional(),
      secretKeyRef: KeySelector.optional(),
      fieldRef: FieldSelector.optional(),
      resourceFieldRef: ResourceFieldSelector.optional(),
    })
    .optional(),
})

const Source = z.strictObject({ name: z.string().default(''), optional: z.boolean().optional() })

const Port = z.strictObject({
  name: z.string().optional(),
  containerPort: z.int(),
  hostPort: z.int().optional(),
  hostIP: z.string().optional(),
  protocol: z.string().default('TCP'),
})

const Mount = z.strictObject({
  name: z.string(),
  mountPath: z.string(),
  readOnly: z.boolean().optional(),
  recursiveReadOnly: z.string().optional(),
  subPath: z.string().optional(),
  subPathExpr: z.string().optional(),
  mountPropagation: z.string().optional(),
})

const containerFields = {
  name: z.string().describe('Unique in the pod.'),
  image: z.string().optional(),
  imagePullPolicy: z.string().optional().describe('Always, IfNotPresent or Never.'),
  command: atomicList(z.string()).optional().describe("Instead of the image's entry point."),
  args: atomicList(z.string()).optional(),
  workingDir: z.string().optional(),
  env: keyedList(Variable, 'name').optional(),
  envFrom: atomicList(
    z.strictObject({ prefix: z.string().optional(), configMapRef: Source.optional(), secretRef: Source.optional() }),
  ).optional(),
  ports: keyedList(Port, 'containerPort', ['containerPort', 'protocol']).optional(),
  resources: Resources.optional(),
  resizePolicy: atomicList(z.strictObject({ resourceName: z.string(), restartPolicy: z.string() })).optional(),
  restartPolicy: z.string().optional().describe('Always, for an init container that runs beside the others.'),
  volumeMounts: keyedList(Mount, 'mountPath').optional(),
  volumeDevices: keyedList(z.strictObject({ name: z.string(), devicePath: z.string() }), 'devicePath').optional(),
  livenessProbe: Probe.optional().describe('Fails: the container is started anew.'),
  readinessProbe: Probe.optional().describe('Fails: the pod is not ready.'),
  startupProbe: Probe.optional().describe('Until it succeeds the other probes wait.'),
  lifecycle: Lifecycle.optional(),
  securityContext: ContainerSecurityContext.optional(),
  terminationMessagePath: z.string().optional(),
  terminationMessagePolicy: z.string().optional(),
  stdin: z.boolean().optional(),
  stdinOnce: z.boolean().optional(),
  tty: z.boolean().optional(),
}

export const Container = z.strictObject(containerFields)
export const EphemeralContainer = z.strictObject({ ...containerFields, targetContainerName: z.string().optional() })

type Json = Record<string, unknown>
type Path = Violation['path']

/** `volumes`: names that mounts may speak of. */
export function checkContainer(container: Json, path: Path, volumes: ReadonlySet<unknown>): Violation[] {
  const at = (field: string) => [...path, field]
  return [
    ...(container.image ? [] : [required(...at('image'))]),
    ...oneOf(at('imagePullPolicy'), container.imagePullPolicy, ['Always', 'IfNotPresent', 'Never']),
    ...oneOf(at('terminationMessagePolicy'), container.terminationMessagePolicy, ['FallbackToLogsOnError', 'File']),
    ...checkPorts(container, path),
    ...checkEnvironment(container, path),
    ...checkMounts(container, path, volumes),
    ...checkResources(container, path),
    ...['livenessProbe', 'readinessProbe', 'startupProbe'].flatMap((probe) =>
      checkProbe(recordAt(container, probe), at(probe)),
    ),
    ...['postStart', 'preStop'].flatMap((hook) =>
      checkHandler(recordAt(recordAt(container, 'lifecycle'), hook), [...path, 'lifecycle', hook], LIFECYCLE_HANDLERS),
    ),
  ]
}

function checkPorts(container: Json, path: Path): Violation[] {
  const names = new Set<unknown>()
  return recordsAt(container, 'ports').flatMap((port, at) => {
    const field = (name: string) => [...path, 'ports', at, name]
    const violations: Violation[] = port.containerPort
      ? checkPortNumber(field('containerPort'), port.containerPort)
      : [required(...field('containerPort'))]
    if (port.name) violations.push(...because(field('name'), portName(String(port.name))))
    if (port.name && names.has(port.name))
      violations.push({ path: field('name'), message: '', reason: 'FieldValueDuplicate' })
    names.add(port.name)
    if (port.hostPort) violations.push(...checkPortNumber(field('hostPort'), port.hostPort))
    return [...violations, ...oneOf(field('protocol'), port.protocol, ['SCTP', 'TCP', 'UDP'])]
  })
}

function checkEnvironment(container: Json, path: Path): Violation[] {
  return recordsAt(container, 'env').flatMap((variable, at) => {
    const field = (name: string) => [...path, 'env', at, name]
    if (!variable.name) return [required(...field('name'))]
    const violations = because(field('name'), environmentName(String(variable.name)))
    const from = recordAt(variable, 'valueFrom')
    if (from === undefined) return violations
    const sources = Object.keys(from).length
    const say = (message: string): Violation => ({ path: field('valueFrom'), value: '', message })
    if (variable.value) violations.push(say('may not be specified when `value` is not empty'))
    if (sources === 0)
      violations.push(say('must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`'))
    if (sources > 1) violations.push(say('may not have more than one field specified at a time'))
    return violations
  })
}

function checkMounts(container: Json, path: Path, volumes: ReadonlySet<unknown>): Violation[] {
  const used = new Set<unknown>()
  return recordsAt(container, 'volumeMounts').flatMap((mount, at) => {
    const field = (name: string) => [...path, 'volumeMounts', at, name]
    const violations: Violation[] = []
    if (!mount.name) violations.push(required(...field('name')))
    else if (!volumes.has(mount.name))
      violations.push({ path: field('name'), message: '', reason: 'FieldValueNotFound' })
    if (!mount.mountPath) violations.push(required(...field('mountPath')))
    else if (used.has(mount.mountPath)) violations.push({ path: field('mountPath'), message: 'must be unique' })
    used.add(mount.mountPath)
    if (
      String(mount.subPath ?? '')
        .split('/')
        .includes('..')
    )
      violations.push({ path: field('subPath'), message: "must not contain '..'" })
    return violations
  })
}

function checkResources(container: Json, path: Path): Violation[] {
  const resources = recordAt(container, 'resources')
  const limits = recordAt(resources, 'limits') ?? {}
  const requests = recordAt(resources, 'requests') ?? {}
  return Object.entries(requests)
    .filter(([name, amount]) => name in limits && quantityNumber(amount) > quantityNumber(limits[name]))
    .map(([name, amount]) => ({
      path: [...path, 'resources', 'requests'],
      value: String(amount),
      message: `must be less than or equal to ${name} limit of ${String(limits[name])}`,
    }))
}

/** Devices (`example.com/gpu`) come whole; half a byte of memory is only warned of. */
export function checkAmounts(amounts: Json | undefined, path: Path): Violation[] {
  return Object.entries(amounts ?? {}).flatMap(([name, quantity]) => {
    const amount = quantityNumber(quantity)
    const isInParts = name.includes('/') && !Number.isInteger(amount)
    const message = amount < 0 ? 'must be greater than or equal to 0' : isInParts ? 'must be an integer' : undefined
    return because([...path, name], message)
  })
}

const IN_BYTES = ['memory', 'ephemeral-storage']

export function warnOfContainer(container: Json, path: string): string[] {
  return ['limits', 'requests'].flatMap((what) => {
    const amounts = recordAt(recordAt(container, 'resources'), what) ?? {}
    return IN_BYTES.filter((name) => name in amounts && !Number.isInteger(quantityNumber(amounts[name]))).map(
      (name) =>
        `${path}.resources.${what}[${name}]: fractional byte value "${String(amounts[name])}" is invalid, must be an integer`,
    )
  })
}

export function checkProbe(probe: Json | undefined, path: Path): Violation[] {
  return checkHandler(probe, path, PROBE_HANDLERS)
}

function checkHandler(owner: Json | undefined, path: Path, handlers: readonly string[]): Violation[] {
  if (owner === undefined) return []
  const [first, ...others] = handlers.filter((handler) => handler in owner)
  if (first === undefined) return [{ path, message: 'must specify a handler type', reason: 'FieldValueRequired' }]
  return others.map((handler) => ({
    path: [...path, handler],
    message: 'may not specify more than 1 handler type',
    reason: 'FieldValueForbidden',
  }))
}

export function completeContainer(container: Json): void {
  fill(container, {
    imagePullPolicy: isLatest(container.image) ? 'Always' : 'IfNotPresent',
    terminationMessagePath: '/dev/termination-log',
    terminationMessagePolicy: 'File',
    resources: {},
  })
  for (const port of recordsAt(container, 'ports')) fill(port, { protocol: 'TCP' })
  for (const probe of ['livenessProbe', 'readinessProbe', 'startupProbe']) completeProbe(recordAt(container, probe))
  for (const hook of ['postStart', 'preStop']) completeHttp(recordAt(recordAt(container, 'lifecycle'), hook))
}

/** No tag, or the tag `latest`: whatever is newest. A digest is always the same image. */
function isLatest(image: unknown): boolean {
  const name = String(image ?? '')
  if (name.includes('@')) return false
  const tag = name.slice(name.lastIndexOf('/') + 1).split(':')[1]
  return tag === undefined || tag === 'latest'
}

export function completeProbe(probe: Json | undefined): void {
  fill(probe, { timeoutSeconds: 1, periodSeconds: 10, successThreshold: 1, failureThreshold: 3 })
  fill(recordAt(probe, 'grpc'), { service: '' })
  completeHttp(probe)
}

function completeHttp(handler: Json | undefined): void {
  fill(recordAt(handler, 'httpGet'), { path: '/', scheme: 'HTTP' })
}
