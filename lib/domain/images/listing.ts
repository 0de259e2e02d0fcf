/** Presents and selects loaded images, for the whole fleet or for one namespace. Pure. */
import { currentImageStatus, type LoadedImage, type LoadedImageStatus } from '../../../crds/image/loaded-image.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isMachineReady } from '../machines/state.ts'
import { holdsImage, isKeptAfterRestore } from './holders.ts'

/** An item of `flotilla image list -o json`. */
export interface FleetImage {
  /** As Docker prints it, with the tag. */
  readonly name: string
  readonly id: string
  readonly architecture: string | undefined
  readonly sizeBytes: number
  readonly loadedAt: string
  /** The Ready machines that store the image. */
  readonly machines: readonly string[]
  readonly offlineMachines: readonly string[]
  readonly usage: LoadedImageStatus['usage']
  readonly usedBy: readonly string[]
  /** Present if the backup repository has the image. */
  readonly backup?: LoadedImageStatus['backup']
  /** Present if the image is kept because it may be newer than the backup of a restored server. */
  readonly recovered?: true
}

export function describeImages(records: readonly LoadedImage[], fleet: readonly Machine[]): FleetImage[] {
  const toName = ({ metadata }: Machine): string => metadata.name
  const images = records.map((record): FleetImage => {
    const { reference, id, architecture, sizeBytes, loadedAt } = record.spec
    const { usage = 'New', usedBy = [], backup } = currentImageStatus(record) ?? {}
    const holders = fleet.filter((machine) => holdsImage(machine, id))
    const machines = holders.filter(isMachineReady).map(toName)
    const offlineMachines = holders.filter((machine) => !isMachineReady(machine)).map(toName)
    const image = { name: reference, id, architecture, sizeBytes, loadedAt, machines, offlineMachines, usage, usedBy }
    return { ...image, backup, ...(isKeptAfterRestore(record, fleet) && { recovered: true }) }
  })
  return images.toSorted((a, b) => a.name.localeCompare(b.name))
}

/** The images with the name `reference`, or else those whose ID begins with `idPrefix`. */
export function findImages(records: readonly LoadedImage[], reference: string, idPrefix: string): LoadedImage[] {
  const named = records.filter(({ spec }) => spec.reference === reference)
  if (named.length > 0) return named
  const digits = /^(?:sha256:)?([0-9a-f]{12,64})$/.exec(idPrefix)?.[1]
  return records.filter(({ spec }) => digits !== undefined && spec.id.startsWith(`sha256:${digits}`))
}
