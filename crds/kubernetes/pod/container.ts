/** Schema, defaults and validation of a container, with kube-apiserver's messages. */
import * as z from 'zod'
import type { Path, Violation } from '../../kind/kind.ts'
import { Quantity } from '../../kind/metadata.ts'
import { quantityNumber } from '../../kind/quantity.ts'
import { type Json, recordAt, recordsAt } from '../../kind/record.ts'
import { setDefaults } from '../shared/built-in.ts'
import { atomic, atomicList, keyedList, setList } from '../shared/lists.ts'
import { environmentName, portName } from '../shared/names.ts'
import { PortNumberOrName } from '../shared/references.ts'
import { checkPortNumber, oneOf, required, violationIf } from '../shared/violations.ts'
import { ContainerSecurityContext } from './security.ts'

const Quantities = z.record(z.string(), Quantity)

export const Resources = z.strictObject({
  limits: Quantities.optional().describe('Maximum usage of each resource, such as cpu and memory.'),
  requests: Quantities.optional().describe('Resources that the scheduler reserves. Defaults to the limits.'),
  claims: keyedList(z.strictObject({ name: z.string(), request: z.string().optional() }), 'name').optional(),
})

/** The actions that probes and lifecycle hooks share. */
const handlers = {
  exec: z
    .strictObject({ command: atomicList(z.string()).optional().describe('Program and arguments. No shell is used.') })
    .optional()
    .describe('Runs a command. Exit status 0 means success.'),
  httpGet: z
    .strictObject({
      host: z.string().optional().describe('Host to connect to. Defaults to the address of the pod or unit.'),
      path: z.string().optional().describe('Path to request. Defaults to /.'),
      port: PortNumberOrName.describe('Port number or name.'),
      scheme: z.enum(['HTTP', 'HTTPS']).optional().describe('HTTP (the default) or HTTPS.'),
      httpHeaders: atomicList(
        z.strictObject({ name: z.string().describe('Header name.'), value: z.string().describe('Header value.') }),
      )
        .optional()
        .describe('Additional request headers.'),
    })
    .optional()
    .describe('Sends an HTTP GET request. A status from 200 to 399 means success.'),
  tcpSocket: z
    .strictObject({
      host: z.string().optional().describe('Host to connect to. Defaults to the address of the pod or unit.'),
      port: PortNumberOrName.describe('Port number or name.'),
    })
    .optional()
    .describe('Opens a TCP connection. An accepted connection means success.'),
}

export const Probe = z.strictObject({
  ...handlers,
  grpc: z
    .strictObject({
      port: z.int().describe('Port number.'),
      service: z.string().optional().describe('Service name to send in the health check.'),
    })
    .optional()
    .describe('Calls the standard gRPC health check.'),
  initialDelaySeconds: z.int().optional().describe('Delay between the start and the first probe.'),
  timeoutSeconds: z.int().optional().describe('Time after which an attempt fails. Defaults to 1.'),
  periodSeconds: z.int().optional().describe('Interval between attempts. Defaults to 10.'),
  successThreshold: z
    .int()
    .optional()
    .describe('Consecutive successes that are required after a failure. Defaults to 1.'),
  failureThreshold: z
    .int()
    .optional()
    .describe('Consecutive failures after which the probe counts as failed. Defaults to 3.'),
  terminationGracePeriodSeconds: z
    .int()
    .optional()
    .describe(
      'Grace period for stopping a container whose liveness or startup probe failed. Not used by readiness probes.',
    ),
})
export const PROBE_HANDLERS = ['exec', 'grpc', 'httpGet', 'tcpSocket']

const LifecycleHandler = z.strictObject({ ...handlers, sleep: z.strictObject({ seconds: z.int() }).optional() })
const LIFECYCLE_HANDLERS = ['exec', 'httpGet', 'sleep', 'tcpSocket']

const Lifecycle = z.strictObject({
  postStart: LifecycleHandler.optional().describe('Hook that runs immediately after the container starts.'),
  preStop: LifecycleHandler.optional().describe('Hook that runs before the container receives its stop signal.'),
  stopSignal: z.string().optional().describe("Signal that stops the container. Defaults to the image's STOPSIGNAL."),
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

const FileKeySelector = atomic(
  z.strictObject({ volumeName: z.string(), path: z.string(), key: z.string(), optional: z.boolean().optional() }),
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
      fileKeyRef: FileKeySelector.optional().describe('A variable from a file in an emptyDir volume. Not supported.'),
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

const RestartRule = z.strictObject({
  action: z.string(),
  exitCodes: z.strictObject({ operator: z.string(), values: setList(z.int()).optional() }).optional(),
})

const containerFields = {
  name: z.string().describe('Name of the container, unique in the pod.'),
  image: z.string().optional(),
  imagePullPolicy: z.string().optional().describe('Always, IfNotPresent or Never.'),
  command: atomicList(z.string()).optional().describe('Overrides the entry point of the image.'),
  args: atomicList(z.string()).optional(),
  workingDir: z.string().optional(),
  env: keyedList(Variable, 'name').optional(),
  envFrom: atomicList(
    z.strictObject({ prefix: z.string().optional(), configMapRef: Source.optional(), secretRef: Source.optional() }),
  ).optional(),
  ports: keyedList(Port, 'containerPort', ['containerPort', 'protocol']).optional(),
  resources: Resources.optional(),
  resizePolicy: atomicList(z.strictObject({ resourceName: z.string(), restartPolicy: z.string() }))
    .optional()
    .describe(
      'Whether a resize of cpu or memory restarts the container: NotRequired (the default) or RestartContainer.',
    ),
  restartPolicy: z.string().optional().describe('Set to Always to run an init container as a sidecar.'),
  restartPolicyRules: atomicList(RestartRule).optional().describe('Restarts by exit code. Not supported.'),
  volumeMounts: keyedList(Mount, 'mountPath').optional(),
  volumeDevices: keyedList(z.strictObject({ name: z.string(), devicePath: z.string() }), 'devicePath').optional(),
  livenessProbe: Probe.optional().describe('The container is restarted if this probe fails.'),
  readinessProbe: Probe.optional().describe('The pod is not ready while this probe fails.'),
  startupProbe: Probe.optional().describe('The other probes start only after this probe has succeeded.'),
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

/** `volumes` holds the names that mounts may refer to. */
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
    if (port.name) violations.push(...violationIf(field('name'), portName(String(port.name))))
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
    const violations = violationIf(field('name'), environmentName(String(variable.name)))
    const from = recordAt(variable, 'valueFrom')
    if (from === undefined) return violations
    const sources = Object.keys(from).length
    const valueFromViolation = (message: string): Violation => ({ path: field('valueFrom'), value: '', message })
    if (variable.value) violations.push(valueFromViolation('may not be specified when `value` is not empty'))
    if (sources === 0)
      violations.push(
        valueFromViolation('must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`'),
      )
    if (sources > 1) violations.push(valueFromViolation('may not have more than one field specified at a time'))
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

/** Extended resources (`example.com/gpu`) must be integers. Fractional bytes of memory only cause a warning. */
export function checkResourceAmounts(amounts: Json | undefined, path: Path): Violation[] {
  return Object.entries(amounts ?? {}).flatMap(([name, quantity]) => {
    const amount = quantityNumber(quantity)
    const isInParts = name.includes('/') && !Number.isInteger(amount)
    const message = amount < 0 ? 'must be greater than or equal to 0' : isInParts ? 'must be an integer' : undefined
    return violationIf([...path, name], message)
  })
}

const IN_BYTES = ['memory', 'ephemeral-storage']

export function warnAboutContainer(container: Json, path: string): string[] {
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

export function applyContainerDefaults(container: Json): void {
  setDefaults(container, {
    imagePullPolicy: isLatest(container.image) ? 'Always' : 'IfNotPresent',
    terminationMessagePath: '/dev/termination-log',
    terminationMessagePolicy: 'File',
    resources: {},
  })
  for (const port of recordsAt(container, 'ports')) setDefaults(port, { protocol: 'TCP' })
  for (const probe of ['livenessProbe', 'readinessProbe', 'startupProbe'])
    applyProbeDefaults(recordAt(container, probe))
  for (const hook of ['postStart', 'preStop']) completeHttp(recordAt(recordAt(container, 'lifecycle'), hook))
}

/** Whether the image has no tag or the tag `latest`. A digest always identifies the same image. */
function isLatest(image: unknown): boolean {
  const name = String(image ?? '')
  if (name.includes('@')) return false
  const tag = name.slice(name.lastIndexOf('/') + 1).split(':')[1]
  return tag === undefined || tag === 'latest'
}

export function applyProbeDefaults(probe: Json | undefined): void {
  setDefaults(probe, { timeoutSeconds: 1, periodSeconds: 10, successThreshold: 1, failureThreshold: 3 })
  setDefaults(recordAt(probe, 'grpc'), { service: '' })
  completeHttp(probe)
}

function completeHttp(handler: Json | undefined): void {
  const request = recordAt(handler, 'httpGet')
  setDefaults(request, { path: '/' })
  if (request) request.scheme ||= 'HTTP'
}
