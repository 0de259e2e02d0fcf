/** Keeps a client from finishing a CA rotation too early, and names the credentials that a rotation does not revoke. */

import { Machine, Secret } from '../../crds/index.ts'
import { FORCE_FINISH_ANNOTATION } from '../../crds/keys/access.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { COMMAND_USER_AGENT } from '../../lib/client/client-config.ts'
import { hasExpired, readTokenSecret } from '../../lib/domain/access/bootstrap-token.ts'
import {
  CA_ROTATION_NAMESPACE,
  CA_ROTATION_SECRET,
  type CaRotation,
  describeLockout,
  readCaRotation,
} from '../../lib/domain/access/ca-rotation.ts'
import { userOf } from '../../lib/domain/access/user-token.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { listJoinTokens, listValidUserTokens } from '../users/lookup.ts'
import { listing } from './user-warnings.ts'

export function caRotationAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { namespace, name }) =>
      kind.key === Secret.key && namespace === CA_ROTATION_NAMESPACE && name === CA_ROTATION_SECRET,
    validate: (secret, { kind, previous, author, options, warn }) => {
      const before = previous && tryRead(previous)
      const stage = tryRead(secret)?.stage
      if (author === undefined || before === undefined || stage === before.stage) return
      if (before.stage !== 'signing' || stage !== 'serving')
        throw rejection(
          kind,
          secret,
          'the servers advance a CA rotation; a client can only change its stage from "signing" to "serving"',
        )
      const machines = [...registry.feed.cache(Machine).entries.from('')].map((entry) => objectOf(entry) as Machine)
      const lockout = describeLockout(machines, before)
      if (lockout && !isForced(secret, options.client))
        throw rejection(kind, secret, `${lockout} (with kubectl, set the annotation ${FORCE_FINISH_ANNOTATION}=true)`)
      for (const warning of describeRemainingTokens(registry)) warn(warning)
    },
  }
}

/** The CLI of release 0.4.0 checks the machines itself, and sets no annotation. Later ones always set it. */
function isForced({ metadata }: ApiObject, client: string | undefined): boolean {
  const value = metadata.annotations?.[FORCE_FINISH_ANNOTATION]
  return value === undefined ? client === COMMAND_USER_AGENT : value === 'true'
}

function tryRead(secret: ApiObject): CaRotation | undefined {
  try {
    return readCaRotation(secret)
  } catch {
    return undefined
  }
}

function describeRemainingTokens(registry: Registry): string[] {
  const users = listValidUserTokens(registry).flatMap((secret) => userOf(secret) ?? [])
  const joinTokens = listJoinTokens(registry)
    .flatMap((secret) => readTokenSecret(secret) ?? [])
    .filter((token) => !hasExpired(token, Date.now()))
    .map(({ id }) => id)
  return [
    ...listing(
      'user tokens stay valid; after a compromise, run "flotilla user rotate --all --output-dir DIR" to replace those of',
      users.sort(),
    ),
    ...listing('join tokens stay valid; after a compromise, run "flotilla token delete" for', joinTokens),
  ]
}
