/** Summaries of PersistentVolumeClaims and PersistentVolumes. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { usedBytes } from '../../../../crds/machine/volume-directories.ts'
import { formatBytes } from '../../../../lib/util/quantities.ts'
import { Explanation, ObjectLink } from '../components/explanation.tsx'
import { UsageAndTimeline } from '../history/usage-and-timeline.tsx'
import { hrefOfObject } from '../hrefs.ts'
import { KINDS, type PageKind } from '../kinds.ts'
import { CopiesPanel } from './data-copies.tsx'
import { Conditions, Metadata } from './metadata.tsx'
import { UsedBy } from './used-by.tsx'
import { BackupsPanel } from './volume-backups.tsx'

type Sizes = Readonly<Record<string, string>>

interface Claim {
  readonly spec?: {
    readonly accessModes?: readonly string[]
    readonly storageClassName?: string
    readonly volumeName?: string
    readonly resources?: { readonly requests?: Sizes }
  }
  readonly status?: { readonly capacity?: Sizes }
}

interface Volume {
  readonly accessModes?: readonly string[]
  readonly storageClassName?: string
  readonly capacity?: Sizes
  readonly persistentVolumeReclaimPolicy?: string
  readonly claimRef?: { readonly namespace: string; readonly name: string }
  readonly hostPath?: { readonly path: string }
  readonly local?: { readonly path: string }
  readonly nfs?: { readonly server: string; readonly path: string }
  readonly csi?: { readonly driver: string }
  readonly nodeAffinity?: { readonly required?: { readonly nodeSelectorTerms?: readonly Term[] } }
}

interface Term {
  readonly matchExpressions?: readonly Requirement[]
  readonly matchFields?: readonly Requirement[]
}

interface Requirement {
  readonly key: string
  readonly operator: string
  readonly values?: readonly string[]
}

function link(type: PageKind, name: string | undefined) {
  return name && <a href={hrefOfObject(type, { name })}>{name}</a>
}

export function ClaimSummary({ object }: { readonly object: ApiObject }) {
  const { spec = {}, status } = object as Claim
  const used = usedBytes(object)
  const facts = {
    Requested: spec.resources?.requests?.storage,
    Used: used === undefined ? undefined : formatBytes(used),
    Capacity: status?.capacity?.storage,
    'Access modes': spec.accessModes?.join(', '),
    'Storage class': link(KINDS.storageClass, spec.storageClassName),
    Volume: link(KINDS.volume, spec.volumeName),
  }
  return (
    <>
      <Explanation object={object} />
      <Metadata object={object} facts={facts} />
      <UsageAndTimeline object={object} />
      <UsedBy object={object} />
      <CopiesPanel object={object} />
      <BackupsPanel object={object} />
      <Conditions object={object} />
    </>
  )
}

export function VolumeSummary({ object }: { readonly object: ApiObject }) {
  const spec = (object.spec ?? {}) as Volume
  const { claimRef, hostPath, local, nfs, csi } = spec
  const facts = {
    Capacity: spec.capacity?.storage,
    'Access modes': spec.accessModes?.join(', '),
    'Reclaim policy': spec.persistentVolumeReclaimPolicy,
    'Storage class': link(KINDS.storageClass, spec.storageClassName),
    Claim: claimRef && <ObjectLink object={{ ...claimRef, kind: KINDS.claim.kind }} />,
    Source: nfs ? `${nfs.server}:${nfs.path}` : ((hostPath ?? local)?.path ?? csi?.driver),
    Machines: machinesOf(spec).map((name) => <p key={name}>{link(KINDS.machine, name)}</p>),
  }
  return (
    <>
      <Explanation object={object} />
      <Metadata object={object} facts={facts} />
    </>
  )
}

/** The machines that the volume's node affinity names. */
function machinesOf({ nodeAffinity }: Volume): string[] {
  return (nodeAffinity?.required?.nodeSelectorTerms ?? [])
    .flatMap(({ matchExpressions = [], matchFields = [] }) => [...matchExpressions, ...matchFields])
    .filter(({ key, operator }) => operator === 'In' && (key === 'kubernetes.io/hostname' || key === 'metadata.name'))
    .flatMap(({ values = [] }) => values)
}
