/** Parses a static manifest into the Pods and Units that run on this machine and are mirrored in the API. Pure. */
import { createHash } from 'node:crypto'
import { schemaOf } from '../../crds/kind/json-schema.ts'
import type { ApiObject, Kind, Metadata, ObjectOf, Violation } from '../../crds/kind/kind.ts'
import { isRecord } from '../../crds/kind/record.ts'
import { Pod } from '../../crds/kubernetes/index.ts'
import { dropNulls } from '../../crds/kubernetes/shared/built-in.ts'
import { toEncodedForm } from '../../crds/kubernetes/shared/go-encoding.ts'
import { dnsLabel } from '../../crds/kubernetes/shared/names.ts'
import { CONFIG_HASH, CONFIG_SOURCE, MIRROR } from '../../crds/machine/mirror.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { checkUnitName, instanceName, isTemplate } from '../../crds/unit/unit-name.ts'
import { isGlobal } from '../../crds/unit/unit-set.ts'
import { podSources } from '../../lib/domain/workloads/pod-sources.ts'
import { canonicalJson, parseJson } from '../../lib/encoding/json.ts'
import { yamlToJson } from '../../lib/encoding/yaml.ts'
import { STATIC_UID_PREFIX } from '../bound-objects.ts'

export interface Manifest {
  readonly pods: readonly Readonly<Pod>[]
  readonly units: readonly Readonly<Unit>[]
}

/** Parsing blocks the event loop, so it is bounded to about 100 ms. */
const BUDGET = { tokens: 15_000, marks: 500, characters: 3 * 1024 * 1024 }

/** Throws on the first error. */
export function readManifest(text: string, machineName: string): Manifest {
  const objects = yamlToJson(text, BUDGET).map(parseJson).flatMap(itemsOf)
  const pods: Pod[] = []
  const units: Unit[] = []
  for (const object of objects) {
    if (isOf(Pod, object)) pods.push(toStaticPod(object, machineName))
    else if (isOf(Unit, object)) units.push(...toStaticUnit(object, machineName))
    else
      throw new Error(`${nameOf(object)}: a static manifest may contain only Pods (v1) and Units (${Unit.apiVersion})`)
  }
  return { pods, units }
}

function itemsOf(document: unknown): unknown[] {
  return isRecord(document) && document.kind === 'List' && Array.isArray(document.items) ? document.items : [document]
}

function isOf({ apiVersion, kind }: Kind, object: unknown): object is ApiObject {
  return isRecord(object) && object.apiVersion === apiVersion && object.kind === kind
}

function nameOf(object: unknown): string {
  const { kind = 'a document without kind', metadata } = isRecord(object) ? object : {}
  const name = isRecord(metadata) ? metadata.name : undefined
  return name === undefined ? String(kind) : `${kind} ${name}`
}

/** The UID is a hash of the canonical spec, so a changed spec is a new pod. */
function toStaticPod(input: ApiObject, machineName: string): Pod {
  const name = nameOf(input)
  const written = canonicalJson(input.spec)
  const { apiVersion, kind, metadata, spec } = admitObject(Pod, input)
  const { configMaps, secrets } = podSources(spec)
  const account = spec.serviceAccountName ? [`ServiceAccount ${spec.serviceAccountName}`] : []
  const needs = [...configMaps.map((one) => `ConfigMap ${one}`), ...secrets.map((one) => `Secret ${one}`), ...account]
  if (needs.length > 0)
    throw new Error(`${name}: references ${needs[0]}, but a static Pod cannot reference API objects`)
  const { namespace = 'default' } = metadata
  const shownAs = `${metadata.name}-${machineName}`
  const wrong = [...shownAs.split('.'), namespace].map(dnsLabel).find(Boolean)
  if (wrong !== undefined) throw new Error(`${name}: metadata.name: ${wrong}`)
  return {
    apiVersion,
    kind,
    metadata: {
      name: shownAs,
      namespace,
      uid: uidFor('Pod', namespace, metadata.name, written),
      ...labelsAndAnnotations(metadata),
    },
    spec: { ...spec, nodeName: machineName },
  }
}

/** Empty for an inactive Unit. */
function toStaticUnit(input: ApiObject, machineName: string): Unit[] {
  const name = nameOf(input)
  const { apiVersion, kind, metadata, spec } = admitObject(Unit, input)
  const refusal = checkUnitName(metadata.name) ?? validateStaticUnit(spec)
  if (refusal !== undefined) throw new Error(`${name}: ${refusal}`)
  const unitName = spec.unitName ?? metadata.name
  if (spec.desiredState === 'inactive' && !isTemplate(unitName)) return []
  return [
    {
      apiVersion,
      kind,
      metadata: {
        name: instanceName(metadata.name, machineName),
        uid: uidFor('Unit', unitName),
        generation: 1,
        ...labelsAndAnnotations(metadata),
      },
      spec: { ...spec, unitName, machineName, failover: 'none' },
      status: { machineName },
    },
  ]
}

/** Strips the mirror annotations, in case the manifest was copied from a mirror. */
function labelsAndAnnotations({ labels, annotations }: Metadata): Pick<Metadata, 'labels' | 'annotations'> {
  const { [MIRROR]: _mirror, [CONFIG_HASH]: _hash, ...own } = annotations ?? {}
  return { ...(labels && { labels }), annotations: { ...own, [CONFIG_SOURCE]: 'file' } }
}

function validateStaticUnit(spec: Unit['spec']): string | undefined {
  const { replicas, failover, environment = [], credentials = [] } = spec
  if (replicas !== undefined || isGlobal(spec))
    return 'a static Unit runs only on its own machine: remove replicas and Global'
  if (failover === 'exclusive') return 'failover: exclusive is not supported for a static Unit, which never moves'
  const source =
    environment.find(({ configMapKeyRef }) => configMapKeyRef)?.configMapKeyRef ?? credentials[0]?.secretKeyRef
  return source && `references ${source.name}, but a static Unit cannot reference a ConfigMap or Secret`
}

function uidFor(...parts: readonly string[]): string {
  return `${STATIC_UID_PREFIX}${createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, 32)}`
}

/** Defaults and validates like the API server, but rejects unknown fields because there is no client to warn. */
function admitObject<K extends Kind>(kind: K, input: ApiObject): ObjectOf<K> {
  const name = nameOf(input)
  const object = structuredClone(input)
  dropNulls(object, schemaOf(kind))
  delete object.status
  if (!isRecord(object.metadata) || typeof object.metadata.name !== 'string' || !isRecord(object.spec))
    throw new Error(`${name}: metadata.name and spec are required`)
  kind.applyDefaults?.(object, undefined)
  const { data, error } = kind.schema.safeParse(object)
  // Report the unknown key first: a misspelled field also appears as a missing one.
  const issue = error?.issues.find(({ code }) => code === 'unrecognized_keys') ?? error?.issues[0]
  if (issue) throw new Error(`${name}: ${formatFieldError(issue.path, issue.message)}`)
  const whole = (kind.builtIn ? toEncodedForm(kind, data as unknown as ApiObject) : data) as unknown as ApiObject
  const [violation] = kind.check?.(whole, undefined) ?? []
  if (violation)
    throw new Error(`${name}: ${formatFieldError(violation.path, violation.message || describeViolation(violation))}`)
  return whole as unknown as ObjectOf<K>
}

function formatFieldError(path: readonly PropertyKey[], message: string): string {
  return `${path.map(String).join('.')}: ${message}`
}

/** Describes a violation that has only a reason. */
function describeViolation({ reason = 'FieldValueInvalid' }: Violation): string {
  return reason === 'FieldValueRequired'
    ? 'is missing'
    : reason === 'FieldValueDuplicate'
      ? 'is duplicated'
      : 'is invalid'
}
