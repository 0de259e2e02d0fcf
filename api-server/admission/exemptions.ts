/** The requests that no webhook, policy or quota may block, because the fleet or its repair depends on them. */

import { CONTROLLERS_USER, machineOf } from '../../crds/access/identity.ts'
import { Machine, Rollout } from '../../crds/index.ts'
import { ValidatingWebhookConfiguration } from '../../crds/kubernetes/admission.ts'
import { CertificateSigningRequest } from '../../crds/kubernetes/certificate-signing-request.ts'
import { Lease } from '../../crds/kubernetes/lease.ts'
import type { AdmissionTarget } from '../registry/admission.ts'

/** Heartbeats, leader election, machine status and the renewal of a machine's certificate. */
const LIVENESS_KINDS: ReadonlySet<string> = new Set([Lease.key, Machine.key, CertificateSigningRequest.key])

export function isExempt({ kind, operation, options: { author } }: AdmissionTarget): boolean {
  if (author === undefined || kind.group === ValidatingWebhookConfiguration.group) return true
  // A Rollout must be able to revert the very webhook or policy that it has installed.
  if (kind.key === Rollout.key && operation === 'UPDATE') return true
  return LIVENESS_KINDS.has(kind.key) && (author.user === CONTROLLERS_USER || machineOf(author) !== undefined)
}
