/** Finds the changes after which a service would no longer see its data. Pure. */
import { posix } from 'node:path'
import { isWithin } from '../../../lib/domain/compose/names.ts'
import type { FleetFacts } from '../mapping/input.ts'
import {
  type Attachment,
  describeLocation,
  findNewTarget,
  isPersistent,
  isSameLocation,
  type ProjectAttachments,
  resolveTarget,
} from './attachments.ts'

export interface Comparison {
  readonly deployed: ProjectAttachments
  /** Only the services that are applied. */
  readonly planned: ProjectAttachments
  /** The services of all profiles. */
  readonly declaredServices: ReadonlySet<string>
  /** By service, the last part of its image's repository. It lacks the services that are built or were taken down. */
  readonly programs: ReadonlyMap<string, string>
  readonly claims: FleetFacts['claims']
  /** By the claim that takes its place: a path of the project that is absent or empty. */
  readonly vacantPaths: ReadonlyMap<string, string>
  /** The planned mounts are those of an earlier apply, so the user cannot edit them. */
  readonly isRollback?: boolean
}

export interface Detachment {
  readonly service: string
  /** The service that has left the file, if this one seems to be its new name. */
  readonly formerName?: string
  readonly before: Attachment
  /** What the container would find at the same path. */
  readonly after: Attachment | undefined
  /** `before` is a directory of a mount that stays, and may not exist. */
  readonly isHidden: boolean
}

const ROLLBACK_REMEDY = 'to keep the data in use, apply the earlier files with the present mounts instead'

export function findDetachments(comparison: Comparison): Detachment[] {
  return [...comparison.planned].flatMap(([service, planned]): Detachment[] => {
    const deployed = comparison.deployed.get(service)
    return deployed ? compareMounts(service, deployed, planned, comparison) : findRenames(service, planned, comparison)
  })
}

function compareMounts(
  service: string,
  deployed: readonly Attachment[],
  planned: readonly Attachment[],
  comparison: Comparison,
): Detachment[] {
  const expected = deployed.flatMap((mount) => {
    const target = findNewTarget(mount, deployed, planned) ?? mount.target
    const hidden = listHiddenParts(mount, target, deployed, planned).map((before) => ({ before, isHidden: true }))
    return [{ before: { ...mount, target }, isHidden: false }, ...hidden]
  })
  return expected
    .map(({ before, isHidden }) => ({ service, before, isHidden, after: resolveTarget(planned, before.target) }))
    .filter(({ before, after }) => {
      const isReplaced = planned.some(({ target }) => target === before.target)
      const isNewUpload = after?.type === 'upload' && !after.isPlaceholder
      // A service may stop reading files, but must not find other ones in their place.
      if (before.isReadOnly && (!isReplaced || isNewUpload)) return false
      return losesData(before, after, comparison)
    })
}

/** The parts of a deployed mount that a new volume inside it would hide, once it is mounted at `target`. */
function listHiddenParts(
  mount: Attachment,
  target: string,
  deployed: readonly Attachment[],
  planned: readonly Attachment[],
): Attachment[] {
  if (!isWritableData(mount)) return []
  const nested = planned.filter(
    (each) => isWritableData(each) && each.target !== target && isWithin(each.target, target),
  )
  return nested.flatMap((inner) => {
    const subPath = posix.relative(target, inner.target)
    const part: Attachment = { ...mount, target: inner.target, path: posix.resolve(mount.path, subPath) }
    const wasVisible = isSameLocation(part, resolveTarget(deployed, posix.join(mount.target, subPath)))
    return wasVisible ? part : []
  })
}

/** A new service succeeds one that has left the file if both mount the same path, and may run the same program. */
function findRenames(service: string, planned: readonly Attachment[], comparison: Comparison): Detachment[] {
  const { deployed, declaredServices, programs } = comparison
  const isOtherProgram = (name: string): boolean =>
    programs.has(name) && programs.has(service) && programs.get(name) !== programs.get(service)
  const inherited = [...comparison.planned.values()].flat().filter(isPersistent)
  const hasHeir = (before: Attachment): boolean =>
    inherited.some((each) => each.target === before.target && isSameLocation(before, each))
  return [...deployed]
    .filter(([name]) => !declaredServices.has(name) && !isOtherProgram(name))
    .flatMap(([formerName, mounts]) =>
      compareMounts(service, mounts, planned, comparison).map((each) => ({ ...each, formerName })),
    )
    .filter(({ before, after }) => after !== undefined && !hasHeir(before))
}

function isWritableData(attachment: Attachment): boolean {
  return isPersistent(attachment) && !attachment.isReadOnly
}

export function holdsData(attachment: Attachment, claims: Comparison['claims']): boolean {
  return attachment.type === 'claim' ? claims.get(attachment.store)?.isBound === true : isPersistent(attachment)
}

function losesData(before: Attachment, after: Attachment | undefined, { claims, vacantPaths }: Comparison): boolean {
  if (before.type !== 'upload') return holdsData(before, claims) && !isSameLocation(before, after)
  if (before.isPlaceholder || after === undefined) return false
  if (!isPersistent(after)) return after.isPlaceholder === true
  const isImported = after.type === 'claim' && holdsData(after, claims) && !vacantPaths.has(after.store)
  return !isImported
}

export function describeDetachment(detachment: Detachment, { vacantPaths, isRollback }: Comparison): string {
  const { service, formerName, before, after } = detachment
  const subject = formerName ? `service ${service}, which seems to replace ${formerName}` : `service ${service}`
  const confirmation = `To continue without that data, add --allow-detach ${service}`
  if (after?.isPlaceholder) {
    const problem = `the directory for ${before.target} has only placeholders here, such as a README, so its deployed files would disappear`
    return `${subject}: ${problem}; copy them into this checkout. ${confirmation}`
  }
  const vacantPath = after?.type === 'claim' ? vacantPaths.get(after.store) : undefined
  if (before.type === 'upload' && vacantPath !== undefined) {
    const problem = `${vacantPath} is missing or empty here, so the files that were uploaded to ${before.target} would disappear`
    return `${subject}: ${problem}; copy them into this checkout. ${confirmation}`
  }
  if (detachment.isHidden) {
    const problem = `the mount at ${before.target} would hide any files below ${describeLocation(before)}`
    const remedy = isRollback ? ROLLBACK_REMEDY : 'to keep them, leave out that mount'
    return `${subject}: ${problem}; ${remedy}. ${confirmation}`
  }
  const outcome = after ? `would become ${describeLocation(after)}` : 'would no longer be mounted'
  const problem = `${before.target} has the data of ${describeLocation(before)}, and ${outcome}`
  const remedy = isRollback ? ROLLBACK_REMEDY : describeRemedy(detachment)
  return `${subject}: ${problem}; ${remedy}. ${confirmation}`
}

function describeRemedy({ before, after }: Detachment): string {
  const { type, store, path, target } = before
  if (type === 'host' && after?.type === 'host' && path === after.path)
    return `to keep it, set "x-flotilla.machine: ${store}"`
  if (type === 'claim' && after?.store !== store) {
    const place = after === undefined ? 'the new target' : target
    const subpath = path === '/' ? '' : ` and "subpath: ${path.slice(1)}"`
    return `to keep it, restore the previous mount, or mount a volume with "name: ${store}"${subpath} at ${place}`
  }
  const isImportable = type !== 'claim' && after?.type === 'claim'
  return `to keep it, restore the previous mount${isImportable ? ', or copy it first with "flotilla volume import"' : ''}`
}
