import * as z from 'zod'
import { FLOTILLA } from './group.ts'
import { ignoredSettings } from './ignored-settings.ts'
import { type ApiObject, defineKind, type ObjectOf, type Violation } from './kind.ts'
import { UnitListens } from './listens.ts'
import { Conditions, CountOrPercent, StringMap } from './metadata.ts'
import { isMirror } from './mirror.ts'
import { UNIT_COLUMNS } from './unit-columns.ts'
import { Credentials, checkDropIns, DropIns, Environment, MAX_CONTENT_BYTES } from './unit-files.ts'
import { checkMachineNames, checkUnitName, isTemplate, warnOfMachineNames } from './unit-name.ts'
import { checkPlacement, PLACEMENT_CEL, Placement } from './unit-placement.ts'
import { checkPorts, completeReadiness, Ports, Probe } from './unit-ports.ts'
import { checkResources, Resources } from './unit-resources.ts'
import { isGlobal } from './unit-set.ts'
import { warnOfTemplate } from './unit-template.ts'

const SystemdState = z.strictObject({
  loadState: z.string().optional(),
  activeState: z.string().optional(),
  subState: z.string().optional(),
  result: z.string().optional(),
  mainPID: z.int().optional(),
  restarts: z.int().optional(),
  exitStatus: z.int().optional(),
})

export const Unit = defineKind({
  ...FLOTILLA,
  kind: 'Unit',
  plural: 'units',
  shortNames: ['un'],
  categories: ['all', 'flotilla'],
  scope: 'Cluster',
  status: true,
  scale: { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' },
  description: 'A systemd unit that runs on one machine of the fleet, on all that match, or in several instances.',
  selectableFields: ['spec.machineName', 'spec.desiredState', 'status.machineName', 'status.currentState'],
  fields: {
    spec: z.strictObject({
      desiredState: z
        .enum(['inactive', 'loaded', 'launched'])
        .default('launched')
        .describe('inactive: stored only; loaded: placed, file written, not started; launched: started.'),
      content: z.string().max(MAX_CONTENT_BYTES).describe('A systemd unit file; [X-Fleet] options are honoured.'),
      unitName: z.string().optional().describe('Name on the machine; metadata.name unless given.'),
      machineName: z.string().optional().describe('The machine that should run it; the scheduler sets it.'),
      placement: Placement.optional().describe('Where it may run.'),
      replicas: z.int().min(0).max(10_000).optional().describe('Number of instances.'),
      maxUnavailable: CountOrPercent.optional().describe(
        'How many instances a rollout may have down at once; 1 unless given, 0 holds it.',
      ),
      minReadySeconds: z
        .number()
        .min(0)
        .max(3_600)
        .optional()
        .describe('How long an instance must be well before a rollout goes on; half a second unless given.'),
      template: z
        .strictObject({
          labels: StringMap.optional(),
          annotations: StringMap.optional(),
        })
        .optional()
        .describe('Metadata of the instances.'),
      resources: Resources.optional().describe('Requests for placement, limits for systemd.'),
      environment: Environment.optional().describe('Environment, also from ConfigMaps of namespace default.'),
      credentials: Credentials.optional().describe('LoadCredential= from Secrets of namespace default.'),
      dropIns: DropIns.optional().describe('Drop-in files of the unit.'),
      ports: Ports.optional().describe('Where it listens; Services that select its labels lead there.'),
      readinessProbe: Probe.optional().describe(
        'Services lead to it only while this succeeds; while it runs unless given.',
      ),
      failover: z
        .enum(['reschedule', 'exclusive', 'none'])
        .default('reschedule')
        .describe('When its machine is lost: move it; move it but never run two; leave it.'),
    }),
    status: z
      .strictObject({
        currentState: z.enum(['inactive', 'loaded', 'launched']).optional(),
        machineName: z.string().optional().describe('The machine that holds the unit now.'),
        systemd: SystemdState.optional().describe("systemd's own words."),
        hash: z.string().optional().describe('SHA-1 of the content the machine has.'),
        fencingToken: z
          .string()
          .optional()
          .describe(
            'Of an exclusive unit: FLOTILLA_FENCING_TOKEN of its holder, greater than that of any holder before.',
          ),
        listens: UnitListens.optional().describe('The ports on which its processes answer now.'),
        replicas: z.int().optional().describe('Instances that are there.'),
        activeReplicas: z.int().optional().describe('Instances that run, with whatever content.'),
        readyReplicas: z.int().optional().describe('Instances that run as they are asked to now.'),
        updatedReplicas: z.int().optional().describe('Instances that have the newest content.'),
        desiredReplicas: z.int().optional().describe('Instances that there should be.'),
        conditions: Conditions.optional(),
        observedGeneration: z.int().optional(),
      })
      .optional(),
  },
  columns: UNIT_COLUMNS,
  checkName: checkUnitName,
  complete: completeUnit,
  check: checkUnit,
  warn: warnOfUnit,
  cel: [{ rule: "self.spec.content.trim() != ''", message: 'content must hold a systemd unit file' }, ...PLACEMENT_CEL],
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
}

/**
 * A template without replicas is there to be instantiated: it is stored, not started. A write that does not name a
 * machine keeps the binding: users write what to run, the scheduler where.
 */
function completeUnit(object: ApiObject, previous: ApiObject | undefined): void {
  const spec = object.spec as SpecLike | undefined
  if (spec === null || typeof spec !== 'object') return
  const template = isTemplate(String(spec.unitName ?? object.metadata.name))
  if (spec.desiredState === undefined && template && spec.replicas === undefined) spec.desiredState = 'inactive'
  completeReadiness(object)
  const binding = (previous?.spec as SpecLike | undefined)?.machineName
  if (spec.machineName === undefined && binding !== undefined) spec.machineName = binding
}

/** Only of what is new: a label or a machine that is set later is no reason to say it again. */
function warnOfUnit(object: ApiObject, previous: ApiObject | undefined): string[] {
  const [spec, before] = [object.spec as SpecLike, previous?.spec as SpecLike | undefined]
  const { content = '', unitName = object.metadata.name, resources } = spec
  const stored = checkResources(unitName, resources).map(({ path, message }) => `${path.join('.')}: ${message}`)
  const ignored = content === before?.content ? [] : ignoredSettings(unitName, content)
  const names = [...warnOfMachineNames(object), ...warnOfTemplate(unitName, spec)]
  const vain =
    isMirror(object) && previous ? [`it runs from a file on ${spec.machineName}, and changes only there`] : []
  return [...vain, ...ignored.map((line) => `spec.content ${line}`), ...stored, ...names]
}

function checkUnit(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const spec = object.spec as SpecLike
  const name = spec.unitName ?? object.metadata.name
  const violations: Violation[] = []
  const wrongName = checkUnitName(name)
  if (wrongName) violations.push({ path: ['spec', 'unitName'], message: wrongName })
  else if (isTemplate(name) && spec.replicas === undefined && spec.desiredState !== 'inactive')
    violations.push({
      path: ['spec', 'desiredState'],
      message: `cannot activate template "${name}": give it replicas, or apply instances such as "${name.replace('@.', '@1.')}"`,
    })
  if (spec.content?.trim() === '')
    violations.push({
      path: ['spec', 'content'],
      message: 'must hold a systemd unit file, for example "[Service]\\nExecStart=/bin/true"',
    })
  violations.push(...checkPlacement(spec.content ?? '', spec.placement))
  const before = previous?.spec as SpecLike | undefined
  violations.push(...checkResources(name, spec.resources, before?.resources), ...checkDropIns(spec.dropIns))
  violations.push(...checkMachineNames(object, previous), ...checkPorts(object))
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
