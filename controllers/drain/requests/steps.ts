/** The input and output of the steps of a drain request. */
import type { LoadedImage } from '../../../crds/image/loaded-image.ts'
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../../crds/kubernetes/index.ts'
import type { ClaimOwner } from '../../../crds/kubernetes/replicated-claims.ts'
import type { DrainRequest, DrainStatus } from '../../../crds/machine/drain-fields.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { VolumeTransfer } from '../../../crds/machine/volume-transfer.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import type { DnsWait } from '../../dns-names/departure.ts'

export interface ObservedEtcd {
  readonly members: readonly MemberReport[]
  /** All Machines, for the other removals in progress. */
  readonly machines: readonly Readonly<Machine>[]
}

export interface ObservedImages {
  readonly images: readonly Readonly<LoadedImage>[]
  readonly machines: readonly Readonly<Machine>[]
}

export interface Observed {
  readonly machine: Readonly<Machine>
  /** The other machines whose volumes are moving. */
  readonly others: readonly Readonly<Machine>[]
  readonly transfers: readonly Readonly<VolumeTransfer>[]
  /** Those of the whole fleet. Empty unless the request moves volumes. */
  readonly copies: readonly Copy[]
  /** The Units whose `homeOfUnit` is this machine. */
  readonly residentUnits: readonly Readonly<Unit>[]
  /** The pods that are bound to the machine. */
  readonly pods?: readonly Readonly<Pod>[]
  /** Only for a request that names a member, and only if the servers manage etcd. */
  readonly etcd?: ObservedEtcd | undefined
  /** Only for the removal of a machine that stores loaded images. */
  readonly images?: ObservedImages | undefined
  /** Set while clients may still resolve a DNSName to the machine. */
  readonly dnsWait?: DnsWait | undefined
  readonly getClaim: (namespace: string, name: string) => Readonly<PersistentVolumeClaim> | undefined
  readonly getVolume: (name: string) => Readonly<PersistentVolume> | undefined
  readonly listVolumesOn: (machine: string) => readonly Readonly<PersistentVolume>[]
  readonly listSets: () => readonly ClaimOwner[]
  readonly listMachines: () => readonly Readonly<Machine>[]
  readonly now: Date
}

export type Progress = Omit<DrainStatus, 'id' | 'phaseTime'>

export type Action =
  | { readonly do: 'report'; readonly progress: Progress }
  /** Creates the transfer unless it exists. */
  | { readonly do: 'start move'; readonly volume: string }
  | { readonly do: 'remove member'; readonly id: string }
  | { readonly do: 'start drain' | 'delete machine' | 'clear request' | 'clear status' }

export interface Incomplete extends Progress {
  /** Taken once the progress has been stored. Without one, the step waits. */
  readonly action?: Action
}

/** Returns undefined if the step is complete or does not apply. */
export type Step = (request: DrainRequest, observed: Observed) => Incomplete | undefined

export function fail(message: string): Incomplete {
  return { phase: 'Failed', message }
}
