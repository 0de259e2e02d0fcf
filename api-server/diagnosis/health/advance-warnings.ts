/**
 * Problems of objects that still work, but will fail unless the operator acts. They do not change an object's health, so
 * a command that waits for it is unaffected, and another failure of the object does not hide them.
 */

import { exceedsRequest } from '../../../controllers/persistent-volumes/matching.ts'
import {
  LoadedImage,
  Machine,
  Namespace,
  PersistentVolumeClaim,
  Pod,
  Secret,
  UpdatePolicy,
} from '../../../crds/index.ts'
import { CA_EXPIRY_ANNOTATION } from '../../../crds/keys/access.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import * as network from '../../../crds/kubernetes/network.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { TOKEN_NAMESPACE } from '../../../lib/domain/access/bootstrap-token.ts'
import { userOf, userTokenName } from '../../../lib/domain/access/user-token.ts'
import type { Assessment, Notice, Problem } from '../../../lib/domain/diagnosis/report.ts'
import type { Ingress } from '../../../lib/domain/ingress/class.ts'
import { UNCLEAN_SHUTDOWN } from '../../../lib/domain/machines/host-crash.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { EARLY_ERASURE, isMachineWarning } from '../../../lib/domain/machines/warnings.ts'
import { CA_DAYS } from '../../../lib/pki/certificates.ts'
import { bundleExpiryMs, describeExpiry, KEYRING_WARNING_MS, MAX_WARNING_MS } from '../../../lib/pki/expiry.ts'
import type { PartialObject, View } from '../view.ts'
import { findExpiringCertificates } from './ingress.ts'
import { findLeftBehindData } from './left-behind-data.ts'
import { findOffenders } from './offenders.ts'
import { checkRecoveredImage, findRecoveredImages } from './recovered-images.ts'
import { checkResize } from './resize.ts'
import { isOfKind, toObjectRef, type Warning } from './result.ts'
import { checkUnmountedData, findWorkloadsWithUnmountedData } from './unmounted-data.ts'
import { describeExcess } from './volume.ts'

/** The servers cannot tell whether a kubeconfig was updated, so its problem must end by itself. */
const EXPIRED_KUBECONFIG_REPORT_MS = 7 * 86_400_000
/** These warnings are about the past, and need no action. */
const NOTICE_REASONS: readonly string[] = [UNCLEAN_SHUTDOWN, EARLY_ERASURE]
const CA_LIFETIME_MS = CA_DAYS * 86_400_000

export async function findAdvanceWarnings(view: View): Promise<Problem[]> {
  const pods = await view.listCandidates<Pod>(Pod)
  const objects: PartialObject[] = [
    ...view.list(Machine),
    ...view.list(UpdatePolicy),
    ...(await view.listCandidates<PersistentVolumeClaim>(PersistentVolumeClaim)),
    ...pods,
    ...view.list(network.Ingress),
    ...listUserTokens(view),
    ...findRecoveredImages(view),
  ]
  const found = objects.flatMap((object) => checkObject(object, view).map((warning) => toProblem(object, warning)))
  return [
    ...found.filter(({ cause }) => !NOTICE_REASONS.includes(cause.reason)),
    ...findWorkloadsWithUnmountedData(pods, view).map(({ subject, warning }) => ({
      ...toProblem(subject, warning),
      summary: 'has data outside its volumes',
    })),
    ...findOffenders(view).map(({ subject, summary, warning }) => ({ ...toProblem(subject, warning), summary })),
    ...Array.from(findLeftBehindData(view).values(), ({ subject, warning }) => toProblem(subject, warning)),
  ]
}

export function findMachineNotices(view: View): Notice[] {
  return view.list<Machine>(Machine).flatMap((machine) =>
    checkMachine(machine)
      .filter(({ reason }) => NOTICE_REASONS.includes(reason))
      .map(({ message }) => ({ object: toObjectRef(machine), message })),
  )
}

export function explainAdvanceWarnings(object: PartialObject, assessment: Assessment, view: View): Assessment {
  // The verdict of a claim already has its warning.
  const warnings = isOfKind(object, PersistentVolumeClaim) ? [] : checkObject(object, view)
  if (isOfKind(object, Pod)) warnings.push(...checkUnmountedData(object as Pod))
  const leftBehind = findLeftBehindData(view).get(object.metadata.uid)
  if (leftBehind) warnings.push(leftBehind.warning)
  for (const { subject, warning } of findOffenders(view))
    if (subject.metadata.uid === object.metadata.uid) warnings.push(warning)
  if (warnings.length === 0) return assessment
  const because = [...assessment.because, ...warnings.map(({ reason, message }) => `${reason}: ${message}`)]
  const next = [...assessment.next, ...new Set(warnings.flatMap((warning) => warning.next ?? []))]
  return { ...assessment, because, next, tone: assessment.tone === 'bad' ? 'bad' : 'warn' }
}

function toProblem(subject: PartialObject, { next: _next, ...warning }: Warning): Problem {
  const object = toObjectRef(subject)
  const cause = { object, ...warning, inputs: [] }
  return { object, summary: 'needs attention', cause, affected: 1, isAdvanceWarning: true }
}

function checkObject(object: PartialObject, view: View): Warning[] {
  if (isOfKind(object, Machine)) return checkMachine(object as Machine)
  if (isOfKind(object, UpdatePolicy)) return checkChannelKeyring(object as UpdatePolicy, view.now.getTime())
  if (isOfKind(object, PersistentVolumeClaim)) return checkClaimSize(object as PersistentVolumeClaim)
  if (isOfKind(object, Pod)) return checkResize(object as Pod, view)
  if (isOfKind(object, network.Ingress)) return checkCertificates(object as Ingress, view)
  if (isOfKind(object, LoadedImage)) return checkRecoveredImage(object as LoadedImage, view)
  if (isOfKind(object, Secret)) return checkUserKubeconfig(object as ApiObject, view)
  return []
}

/** The conditions of a machine that is down are outdated. DiskPressure replaces the warning that announced it. */
function checkMachine(machine: Readonly<Machine>): Warning[] {
  if (!isMachineReady(machine)) return []
  const { conditions = [] } = machine.status ?? {}
  const hasDiskPressure = findCondition(conditions, 'DiskPressure')?.status === 'True'
  return conditions
    .filter(({ type, status }) => status === 'True' && isMachineWarning(type))
    .filter(({ type }) => type !== 'DiskSpaceLow' || !hasDiskPressure)
    .map(({ reason, message, lastTransitionTime: since }) => ({
      reason,
      message,
      since,
      machine: machine.metadata.name,
    }))
}

function checkChannelKeyring({ spec }: Readonly<UpdatePolicy>, nowMs: number): Warning[] {
  const expiryMs = bundleExpiryMs(spec.channel?.keyring ?? '')
  if (expiryMs - nowMs > KEYRING_WARNING_MS) return []
  const remedy = 'run "flotilla os build", which renews authority.crt, set the field to it, and publish that release'
  return [{ reason: 'KeyringExpiring', message: `spec.channel.keyring ${describeExpiry(expiryMs, nowMs)}; ${remedy}` }]
}

function checkClaimSize(claim: Readonly<PersistentVolumeClaim>): Warning[] {
  return exceedsRequest(claim) ? [{ reason: 'RequestExceeded', message: `it ${describeExcess(claim)}` }] : []
}

function checkCertificates(ingress: Ingress, view: View): Warning[] {
  const expiries = findExpiringCertificates(ingress, view).flatMap(({ isDue, message }) => (isDue ? message : []))
  if (expiries.length === 0) return []
  return [
    { reason: 'CertificateExpiring', message: `${expiries.join('; ')}; Flotilla does not renew it, so replace it` },
  ]
}

function listUserTokens(view: View): ApiObject[] {
  return view
    .listHandles(Secret, TOKEN_NAMESPACE)
    .filter(({ name }) => name.startsWith(userTokenName('')))
    .flatMap(({ name }) => view.get(Secret, TOKEN_NAMESPACE, name) ?? [])
}

/** A user's kubeconfig has a copy of the CA certificate, which `flotilla` updates and other clients do not. */
function checkUserKubeconfig(secret: ApiObject, view: View): Warning[] {
  const user = userOf(secret)
  if (user === undefined) return []
  const nowMs = view.now.getTime()
  const recorded = secret.metadata.annotations?.[CA_EXPIRY_ANNOTATION]
  const expiryMs = recorded ? Date.parse(recorded) : estimateFirstCaExpiryMs(view)
  if (Number.isNaN(expiryMs) || expiryMs - nowMs > MAX_WARNING_MS) return []
  if (nowMs - expiryMs > EXPIRED_KUBECONFIG_REPORT_MS) return []
  const expiry = `the CA certificate that was issued with the kubeconfig of user ${user} ${describeExpiry(expiryMs, nowMs)}`
  const reissue = `issue a new one with "flotilla user rotate ${user}"`
  if (expiryMs <= nowMs)
    return [{ reason: 'KubeconfigExpired', message: `${expiry}; unless it was updated, ${reissue}` }]
  const message = `${expiry}; update that file by running "flotilla status" with it, or ${reissue}`
  return [{ reason: 'KubeconfigExpiring', message }]
}

/** For users that a release up to 0.3.0 created. The first CA is as old as the system namespace. NaN if that is hidden. */
function estimateFirstCaExpiryMs(view: View): number {
  const namespace = view.get(Namespace, undefined, TOKEN_NAMESPACE)
  return Date.parse(namespace?.metadata.creationTimestamp ?? '') + CA_LIFETIME_MS
}
