/** The page of an object of any kind. Some kinds add their own panels to the summary. */
import type { ComponentType } from 'preact'
import { useState } from 'preact/hooks'
import type { VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { collectionPath, type ResourceType } from '../../../../lib/client/resources.ts'
import { Actions } from '../components/actions.tsx'
import { Explanation } from '../components/explanation.tsx'
import { Panel } from '../components/panels.tsx'
import { useObject } from '../data/objects.ts'
import { decodeSecretValue } from '../editor/secret-values.tsx'
import { volumeState } from '../format/states.ts'
import { hrefOf, type ObjectName } from '../hrefs.ts'
import { KINDS, pageKind } from '../kinds.ts'
import { IngressSummary } from './ingress.tsx'
import { Conditions, Metadata } from './metadata.tsx'
import { MissingObject, ObjectPage } from './object-page.tsx'
import { DATA_LOSS, remove } from './remove.ts'
import { restoreActions } from './restore-backup.tsx'
import { isSecret } from './secrets.ts'
import { UsedBy } from './used-by.tsx'
import { ClaimSummary, VolumeSummary } from './volumes.tsx'

const SUMMARIES = new Map<ResourceType | undefined, ComponentType<{ readonly object: ApiObject }>>([
  [KINDS.ingress, IngressSummary],
  [KINDS.claim, ClaimSummary],
  [KINDS.volume, VolumeSummary],
  [KINDS.configMap, ConfigurationSummary],
  [KINDS.secret, ConfigurationSummary],
])

/** The kinds whose summaries include the diagnosis. */
const EXPLAINED = new Set<ResourceType | undefined>([KINDS.ingress, KINDS.claim, KINDS.volume])

const DELETION_EFFECTS: Readonly<Record<string, string>> = {
  PersistentVolumeClaim: `The claim is deleted once no pod uses it. ${DATA_LOSS}`,
  PersistentVolume: `The volume is deleted once no claim is bound to it. ${DATA_LOSS}`,
  Namespace: `The namespace is deleted with all its objects and their history. Undo brings back only its Secrets. ${DATA_LOSS}`,
  CustomResourceDefinition: 'The kind is deleted with all its objects. Undo cannot bring those objects back.',
}

export function ObjectView({ type, name, namespace }: ObjectName & { readonly type: ResourceType }) {
  const watched = useObject(collectionPath(type, namespace), name)
  const { object } = watched
  if (object === undefined) return <MissingObject type={type} name={name} namespace={namespace} watched={watched} />
  const known = pageKind(type)
  const Summary = SUMMARIES.get(known) ?? Generic
  const phase = (object.status as { readonly phase?: string } | undefined)?.phase
  const effect = DELETION_EFFECTS[type.kind] ?? `The ${type.kind} is deleted, together with the objects that it owns.`
  return (
    <ObjectPage
      type={type}
      object={object}
      state={(known === KINDS.claim || known === KINDS.volume) && phase ? volumeState(phase) : undefined}
      actions={
        <Actions
          actions={[
            ...(known === KINDS.backup ? restoreActions(object as VolumeBackup) : []),
            remove(type, object, effect),
          ]}
        />
      }
    >
      {!EXPLAINED.has(known) && <Explanation object={object} hidesWhenHealthy />}
      {type.kind === 'Namespace' && (
        <p class="panel">
          Its services, usage, logs and volumes are on the <a href={hrefOf('apps', name)}>application's page</a>.
        </p>
      )}
      <Summary object={object} />
    </ObjectPage>
  )
}

function Generic({ object }: { readonly object: ApiObject }) {
  return (
    <>
      <Metadata object={object} facts={{ Kind: `${object.kind} (${object.apiVersion})`, ...scalarsOf(object) }} />
      <Conditions object={object} />
    </>
  )
}

const MAX_SCALARS = 24
const MAX_SCALAR_LENGTH = 200

/** The short top-level values of the object, its spec and its status. The YAML tab has the rest. */
function scalarsOf({ apiVersion: _, kind: __, spec, status, ...rest }: ApiObject): Record<string, string> {
  const entries = Object.entries({ '': rest, 'spec.': spec, 'status.': status }).flatMap(([prefix, fields]) =>
    Object.entries(typeof fields === 'object' ? (fields ?? {}) : {})
      .filter(([, value]) => typeof value !== 'object' && String(value).length <= MAX_SCALAR_LENGTH)
      .map(([field, value]) => [prefix + field, String(value)]),
  )
  return Object.fromEntries(entries.slice(0, MAX_SCALARS))
}

interface Configuration {
  readonly type?: string
  readonly immutable?: boolean
  readonly data?: Readonly<Record<string, string>>
  readonly binaryData?: Readonly<Record<string, string>>
}

/** The keys and values of a ConfigMap or Secret. A Secret's values are shown one at a time, on request. */
function ConfigurationSummary({ object }: { readonly object: ApiObject }) {
  const { type, immutable, data = {}, binaryData = {} } = object as Configuration
  const entries = [
    ...Object.entries(data),
    ...Object.entries(binaryData).map(([key, value]) => [key, decodeSecretValue(value)]),
  ]
  return (
    <>
      <Panel title="Data">
        {entries.length === 0 && <p class="muted">No keys.</p>}
        {entries.map(([name = '', value = '']) => (
          <Entry key={name} name={name} value={value} isSensitive={isSecret(object)} />
        ))}
      </Panel>
      <UsedBy object={object} />
      <Metadata object={object} facts={{ Type: type, Immutable: immutable && 'yes' }} />
    </>
  )
}

interface EntryProps {
  readonly name: string
  /** Base64-encoded if it is sensitive. */
  readonly value: string
  readonly isSensitive: boolean
}

function Entry({ name, value, isSensitive }: EntryProps) {
  const [isRevealed, setRevealed] = useState(false)
  const verb = isRevealed ? 'Hide' : 'Show'
  return (
    <div class="entry">
      <div class="bar">
        <h3 class="grow mono">{name}</h3>
        {isSensitive && (
          <button type="button" aria-label={`${verb} ${name}`} onClick={() => setRevealed(!isRevealed)}>
            {verb}
          </button>
        )}
      </div>
      <pre class="excerpt">{isSensitive ? (isRevealed ? decodeSecretValue(value) : '••••••••') : value}</pre>
    </div>
  )
}
