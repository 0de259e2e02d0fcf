import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { INSTANCE_OF } from '../keys/workloads.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { Conditions, CountOrPercent, StringMap } from '../kind/metadata.ts'
import { UnitSockets } from '../machine/listening-sockets.ts'
import { isMirror } from '../machine/mirror.ts'
import { ignoredSettings } from './ignored-settings.ts'
import { UNIT_COLUMNS } from './unit-columns.ts'
import { Credentials, checkDropIns, DropIns, Environment, MAX_CONTENT_BYTES } from './unit-files.ts'
import { checkReservedNames, checkUnitName, isTemplate, warnAboutReservedNames } from './unit-name.ts'
import { checkPlacement, PLACEMENT_CEL, Placement } from './unit-placement.ts'
import { applyReadinessDefaults, checkPorts, Ports, Probe } from './unit-ports.ts'
import { checkResources, Resources } from './unit-resources.ts'
import { RestartStatus, RolloutStatus } from './unit-rollout.ts'
import { isGlobal, isParent } from './unit-set.ts'
import { SYSTEMD_STATUS_FIELDS, type SystemdStatus } from './unit-systemd.ts'
import { warnAboutTemplate } from './unit-template.ts'
import { TriggerStatus } from './unit-trigger.ts'
import { FAILOVER_MODES, readFailoverOptions } from './x-fleet.ts'

const SystemdState = z.strictObject(
  Object.fromEntries(
    Object.entries(SYSTEMD_STATUS_FIELDS).map(([name, { empty, description }]) => [
      name,
      (typeof empty === 'number' ? z.int() : z.string()).optional().describe(description),
    ]),
  ) as { [Name in keyof SystemdStatus]: z.ZodOptional<SystemdStatus[Name] extends number ? z.ZodInt : z.ZodString> },
)

const FIELDS = {
  spec: z.strictObject({
    desiredState: z
      .enum(['inactive', 'loaded', 'launched'])
      .default('launched')
      .describe(
        'inactive: only stored. loaded: scheduled and installed on a machine, but not started. launched: started.',
      ),
    content: z
      .string()
      .max(MAX_CONTENT_BYTES)
      .describe('Text of the systemd unit file. [X-Fleet] options are honored.'),
    unitName: z.string().optional().describe('Name of the systemd unit on the machine. Defaults to metadata.name.'),
    machineName: z.string().optional().describe('Machine that the unit is assigned to. Normally set by the scheduler.'),
    placement: Placement.optional().describe('Constraints and preferences for scheduling the unit.'),
    replicas: z
      .int()
      .min(0)
      .max(10_000)
      .optional()
      .describe('Number of instances to run. Each instance is a Unit owned by this one.'),
    maxUnavailable: CountOrPercent.optional().describe(
      'Maximum number or percentage of instances that may be unavailable during a rollout. Defaults to 1. 0 pauses the rollout.',
    ),
    minReadySeconds: z
      .number()
      .min(0)
      .max(3_600)
      .optional()
      .describe('How long an instance must be ready before a rollout continues. Defaults to 0.5.'),
    progressDeadlineSeconds: z
      .int()
      .min(1)
      .max(604_800)
      .optional()
      .describe(
        'How long a rollout or restart may make no progress before it reports ProgressDeadlineExceeded. Defaults to 600.',
      ),
    template: z
      .strictObject({
        labels: StringMap.optional().describe('Labels to set on each instance.'),
        annotations: StringMap.optional().describe('Annotations to set on each instance.'),
      })
      .optional()
      .describe('Metadata of the instances.'),
    resources: Resources.optional().describe('Resource requests for the scheduler and resource limits for systemd.'),
    environment: Environment.optional().describe(
      'Environment variables, set literally or from ConfigMaps in the default namespace.',
    ),
    credentials: Credentials.optional().describe(
      'systemd credentials (LoadCredential=) from Secrets in the default namespace.',
    ),
    dropIns: DropIns.optional().describe('Drop-in files that extend or override the unit file.'),
    ports: Ports.optional().describe('Ports that the unit listens on. Services that select its labels route to them.'),
    readinessProbe: Probe.optional().describe(
      'Services route to the unit, and rollouts count it as available, only while this probe succeeds. Without a probe, the unit is ready while it is active.',
    ),
    failover: z
      .enum(FAILOVER_MODES)
      .default('reschedule')
      .describe(
        'Action when the machine is lost. reschedule: move the unit. exclusive: move it, but never run two copies at once. none: leave it assigned, and start it only where its state is.',
      ),
    disposableState: z
      .boolean()
      .optional()
      .describe(
        'If true, the unit may start with empty state directories, and the state that it leaves is no problem.',
      ),
  }),
  status: z
    .strictObject({
      currentState: z
        .enum(['inactive', 'loaded', 'launched'])
        .optional()
        .describe('State that the unit has reached, in the terms of spec.desiredState.'),
      machineName: z.string().optional().describe('Machine that currently holds the unit.'),
      systemd: SystemdState.optional().describe('State of the unit as reported by systemd.'),
      state: z
        .strictObject({
          machineName: z.string().optional().describe('Machine that stores the copy.'),
          copyName: z.string().optional().describe('Name of the DataCopy, once that machine has reported it.'),
          generation: z.int().optional().describe('Generation of the copy.'),
          transferUID: z.string().optional().describe('UID of the VolumeTransfer that made the copy current.'),
        })
        .optional()
        .describe('The current copy of the state directories. Empty if the unit has not created them yet.'),
      hash: z.string().optional().describe('SHA-1 hash of the unit file on the machine.'),
      fencingToken: z
        .string()
        .optional()
        .describe(
          'For an exclusive unit, the FLOTILLA_FENCING_TOKEN of the current holder. It is greater than that of every previous holder.',
        ),
      trigger: TriggerStatus.optional().describe('The active timer, socket or path Unit that starts this unit.'),
      listens: UnitSockets.optional().describe('Sockets on which the processes of the unit are listening.'),
      replicas: z.int().optional().describe('Number of instances that exist.'),
      activeReplicas: z.int().optional().describe('Number of active instances, whether or not they are up to date.'),
      readyReplicas: z
        .int()
        .optional()
        .describe('Number of instances that are running and pass their readiness probe.'),
      updatedReplicas: z.int().optional().describe('Number of instances that have the latest content.'),
      desiredReplicas: z.int().optional().describe('Number of instances that should exist.'),
      rollout: RolloutStatus.optional().describe('Progress of the unfinished rollout of a replicated or Global unit.'),
      restart: RestartStatus.optional().describe('Latest rolling restart of a replicated or Global unit.'),
      conditions: Conditions.optional().describe('Conditions of the unit, such as Scheduled, Active and Ready.'),
      observedGeneration: z.int().optional().describe('Generation of the spec that this status refers to.'),
    })
    .optional(),
}

export const Unit = defineKind({
  ...FLOTILLA,
  kind: 'Unit',
  plural: 'units',
  shortNames: ['un'],
  categories: ['all', 'flotilla'],
  scope: 'Cluster',
  status: true,
  scale: { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' },
  description: 'A systemd unit that runs on one machine, on every matching machine, or as several replicas.',
  selectableFields: ['spec.machineName', 'spec.desiredState', 'status.machineName', 'status.currentState'],
  fields: () => FIELDS,
  columns: UNIT_COLUMNS,
  checkName: checkUnitName,
  applyDefaults: completeUnit,
  check: checkUnit,
  warn: warnAboutUnit,
  cel: [
    { rule: "self.spec.content.trim() != ''", message: 'content must contain a systemd unit file' },
    ...PLACEMENT_CEL,
  ],
})
export type Unit = ObjectOf<typeof Unit>

interface SpecLike {
  desiredState?: string
  content?: string
  unitName?: string
  machineName?: string
  replicas?: number
  placement?: Placement
  dropIns?: readonly { readonly name: string }[]
  resources?: Resources
  template?: object
  failover?: string
  disposableState?: boolean
}

/**
 * A template without replicas defaults to `inactive`. An update that omits `machineName` keeps the binding, because the
 * scheduler owns that field.
 */
function completeUnit(object: ApiObject, previous: ApiObject | undefined): void {
  const spec = object.spec as SpecLike | undefined
  if (spec === null || typeof spec !== 'object') return
  const template = isTemplate(String(spec.unitName ?? object.metadata.name))
  if (spec.desiredState === undefined && template && spec.replicas === undefined) spec.desiredState = 'inactive'
  applyReadinessDefaults(object)
  const binding = (previous?.spec as SpecLike | undefined)?.machineName
  if (spec.machineName === undefined && binding !== undefined) spec.machineName = binding
  // An instance gets these fields from its parent before the rollout gives it the parent's content.
  const isDerived = object.metadata.annotations?.[INSTANCE_OF] !== undefined || isMirror(object)
  if (!isDerived) applyFailoverOptions(spec, previous?.spec as SpecLike | undefined)
}

/** The options of the unit file override the fields. Removing a line never puts the state at risk. */
function applyFailoverOptions(spec: SpecLike, before: SpecLike | undefined): void {
  if (typeof spec.content !== 'string') return
  const options = readFailoverOptions(spec.content)
  const previousOptions = readFailoverOptions(before?.content ?? '')
  if (options.failover) spec.failover = options.failover
  if (options.disposableState) spec.disposableState = true
  else if (previousOptions.disposableState) delete spec.disposableState
}

/** Warns about unit file content only when it changes, so that labeling or binding does not repeat the warnings. */
function warnAboutUnit(object: ApiObject, previous: ApiObject | undefined): string[] {
  const [spec, before] = [object.spec as SpecLike, previous?.spec as SpecLike | undefined]
  const { content = '', unitName = object.metadata.name, resources } = spec
  const stored = checkResources(unitName, resources).map(({ path, message }) => `${path.join('.')}: ${message}`)
  const ignored = content === before?.content ? [] : ignoredSettings(unitName, content)
  const names = [...warnAboutReservedNames(object), ...warnAboutTemplate(unitName, spec)]
  const mirrorWarnings =
    isMirror(object) && previous
      ? [`this unit is defined by a file on ${spec.machineName}; edit that file to change it`]
      : []
  const hasUnusedTemplate =
    spec.template !== undefined && before?.template === undefined && !isParent({ ...object, spec })
  const templateWarnings = hasUnusedTemplate
    ? ['spec.template is ignored without replicas or Global=true; put the labels of this unit in metadata.labels']
    : []
  return [...mirrorWarnings, ...ignored.map((line) => `spec.content ${line}`), ...stored, ...names, ...templateWarnings]
}

function checkUnit(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = object.spec as SpecLike
  const name = spec.unitName ?? object.metadata.name
  const violations: Violation[] = []
  const nameError = checkUnitName(name)
  if (nameError) violations.push({ path: ['spec', 'unitName'], message: nameError })
  else if (isTemplate(name) && spec.replicas === undefined && spec.desiredState !== 'inactive')
    violations.push({
      path: ['spec', 'desiredState'],
      message: `cannot activate template "${name}": set spec.replicas, or apply instances such as "${name.replace('@.', '@1.')}"`,
    })
  if (spec.content?.trim() === '')
    violations.push({
      path: ['spec', 'content'],
      message: 'must contain a systemd unit file, for example "[Service]\\nExecStart=/bin/true"',
    })
  violations.push(...checkPlacement(spec.content ?? '', spec.placement))
  const before = previous?.spec as SpecLike | undefined
  violations.push(...checkResources(name, spec.resources, before?.resources), ...checkDropIns(spec.dropIns))
  violations.push(...checkReservedNames(object, previous), ...checkPorts(object))
  if (spec.replicas !== undefined && isGlobal(spec))
    violations.push({ path: ['spec', 'replicas'], message: 'Global cannot be used with replicas' })
  if (previous && (before?.unitName ?? previous.metadata.name) !== name)
    violations.push({
      path: ['spec', 'unitName'],
      message: 'field is immutable: delete the unit and create it under the new name',
      reason: 'FieldValueInvalid',
    })
  return violations
}
