/** Determines how a Service selects a unit or workload, and what must change on the unit for that. Pure. */

import { createHash } from 'node:crypto'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import { EXPOSED_UNIT_LABEL } from '../../../crds/keys/ingress.ts'
import { INSTANCE_OF } from '../../../crds/keys/workloads.ts'
import { isComposeObject, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { Deployment, Job, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { checkLabelValue } from '../../../crds/kubernetes/shared/names.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isTemplate } from '../../../crds/unit/unit-name.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { SERVICE_LABEL } from '../../../lib/domain/compose/names.ts'

type Labels = Readonly<Record<string, string>>

export interface Target {
  /** `KIND/NAME`. A Compose service is `service/NAME`, because the kind of its workload can change. */
  readonly reference: string
  readonly namespace: string
  readonly selector: Labels
  /** The labels of its pods or units. */
  readonly labels: Labels
  readonly port: number
  readonly portName: string | undefined
  /** The Unit with the label and port that the Service needs, if it lacks them. */
  readonly changedUnit?: Unit
}

type Workload = Readonly<Deployment | StatefulSet | Job>

interface DeclaredPort {
  readonly name?: string | undefined
  readonly port: number
  readonly protocol?: string | undefined
}

/** Only Services in this namespace select units. */
export const UNIT_NAMESPACE = 'default'
const MAX_PORT = 65_535
const COMPOSE_SELECTOR_KEYS = [MANAGED_BY_LABEL, PROJECT_LABEL, SERVICE_LABEL]

export function unitTarget(unit: Readonly<Unit>, wantedPort: string | undefined): Target {
  const { metadata, spec } = unit
  const reference = `unit/${metadata.name}`
  const parent = metadata.annotations?.[INSTANCE_OF]
  if (parent !== undefined) throw new Error(`${reference} is an instance of a set; expose unit/${parent} instead`)
  if (isMirror(unit)) throw new Error(`${reference} is a static unit and cannot be changed through the API`)
  const isSet = isParent(unit)
  if (!isSet && isTemplate(metadata.name))
    throw new Error(`${reference} is a template without replicas; set spec.replicas, or expose one of its instances`)
  const { ports = [] } = spec
  const chosen = choosePort(reference, ports, wantedPort)
  const isDeclared = ports.some(({ port, protocol }) => port === chosen.port && protocol === 'TCP')
  const selector = { [EXPOSED_UNIT_LABEL]: labelValueOf(metadata.name) }
  const before = (isSet ? spec.template?.labels : metadata.labels) ?? {}
  const labels = { ...before, ...selector }
  const target = { reference, namespace: UNIT_NAMESPACE, selector, labels, ...chosen }
  if (isDeclared && before[EXPOSED_UNIT_LABEL] === selector[EXPOSED_UNIT_LABEL]) return target
  const withPort = isDeclared ? spec : { ...spec, ports: [...ports, { port: chosen.port, protocol: 'TCP' as const }] }
  const changedUnit = isSet
    ? { ...unit, spec: { ...withPort, template: { ...spec.template, labels } } }
    : { ...unit, metadata: { ...metadata, labels }, spec: withPort }
  return { ...target, changedUnit }
}

export function workloadTarget(kind: string, { metadata, spec }: Workload, wantedPort: string | undefined): Target {
  const isComposeService = isComposeObject({ metadata })
  const reference = `${isComposeService ? 'service' : kind}/${metadata.name}`
  const { matchLabels = {}, matchExpressions = [] } = spec.selector ?? {}
  if (matchExpressions.length > 0)
    throw new Error(`${reference} selects its pods with matchExpressions, which a Service cannot; write the Service`)
  const ports = (spec.template.spec?.containers ?? []).flatMap(({ ports: own = [] }) =>
    own.map(({ name, containerPort, protocol }) => ({ name, port: containerPort, protocol })),
  )
  const labels = spec.template.metadata?.labels ?? {}
  const { namespace = 'default' } = metadata
  // A Job's own selector changes whenever the Job is recreated.
  const serviceLabels = Object.entries(labels).filter(([key]) => COMPOSE_SELECTOR_KEYS.includes(key))
  const selector = isComposeService ? Object.fromEntries(serviceLabels) : matchLabels
  return { reference, namespace, selector, labels, ...choosePort(reference, ports, wantedPort) }
}

function choosePort(
  reference: string,
  declared: readonly DeclaredPort[],
  wanted: string | undefined,
): Pick<Target, 'port' | 'portName'> {
  const ports = declared.filter(({ protocol = 'TCP' }) => protocol === 'TCP')
  if (wanted !== undefined && /^-?\d+$/.test(wanted)) {
    const port = Number(wanted)
    if (port < 1 || port > MAX_PORT) throw new Error(`--port must be between 1 and ${MAX_PORT}, not ${wanted}`)
    return { port, portName: ports.find((one) => one.port === port)?.name }
  }
  const [found, ...others] = wanted === undefined ? ports : ports.filter(({ name }) => name === wanted)
  if (found !== undefined && others.length === 0) return { port: found.port, portName: found.name }
  const list = ports.map(({ name, port }) => (name ? `${name} (${port})` : port)).join(', ')
  const declares = `${reference} declares ${ports.length === 0 ? 'no TCP port' : `the ports ${list}`}`
  const unknown = wanted === undefined ? '' : `no port is named ${JSON.stringify(wanted)}: `
  throw new Error(`${unknown}${declares}; use --port to specify the one on which it serves HTTP`)
}

function labelValueOf(name: string): string {
  if (checkLabelValue(name).length === 0) return name
  return `${toDnsLabel(name)}-${createHash('sha256').update(name).digest('hex').slice(0, 8)}`
}

/** A valid Service name, short enough for a suffix. */
export function toDnsLabel(text: string): string {
  const words = text.toLowerCase().match(/[a-z0-9]+/g) ?? []
  const label = (/^[a-z]/.test(words[0] ?? '') ? words : ['web', ...words]).join('-').slice(0, 54)
  return label.endsWith('-') ? label.slice(0, -1) : label
}
