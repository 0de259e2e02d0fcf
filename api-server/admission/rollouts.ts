/** Encrypts the plan of a Rollout, and keeps other users from steering what it does in its creator's name. */
import { isDeepStrictEqual } from 'node:util'
import { Rollout, Secret } from '../../crds/index.ts'
import type { ApiObject, Author, Kind } from '../../crds/kind/kind.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { LAST_APPLIED } from '../../crds/kubernetes/well-known-keys.ts'
import type { RolloutSpec } from '../../crds/rollout/rollout.ts'
import { MAX_PLAN_BYTES } from '../../crds/rollout/steps.ts'
import { findComposePlanError } from '../../lib/domain/rollouts/compose-plan.ts'
import { createKeySecret, createSealer, digestFor, KEY_SECRET } from '../../lib/domain/rollouts/seal.ts'
import { isFinished, measurePlan, type Plan } from '../../lib/domain/rollouts/state.ts'
import type { Authorizer } from '../auth/rbac/authorizer.ts'
import { mayRunRollouts } from '../auth/rollouts.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import { badRequest, entityTooLarge, ignoreStatus } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'

interface Context {
  readonly registry: Registry
  readonly authorizer: Pick<Authorizer, 'decide'>
}

/** A collision only makes one Rollout wait for another. */
const DIGEST_LENGTH = 11
const KEY_LOCATION = { kind: Secret as Kind, ...KEY_SECRET }

export function rolloutAdmission({ registry, authorizer }: Context): AdmissionPlugin {
  const isPrivileged = (author: Author | undefined): boolean => !author || mayRunRollouts(authorizer, author)
  const isOwner = ({ spec }: Rollout, author: Author | undefined): boolean =>
    author?.user === spec.creator?.user || isPrivileged(author)
  // A cancellation reverts in the creator's name.
  const requireCreator = (rollout: Rollout, author: Author | undefined): void => {
    const creator = rollout.spec.creator?.user
    if (isFinished(rollout) || isOwner(rollout, author)) return
    throw rejection(Rollout, rollout, `until it ends, only ${creator} or a fleet administrator may change it`)
  }
  return {
    handles: (kind, { part }) => kind.key === Rollout.key && part !== 'payload',
    seesAllRequests: true,
    stamp: async (object, { previous, part, author, options }) => {
      const rollout = object as Rollout
      if (part === 'status') {
        if (!isPrivileged(author)) throw rejection(Rollout, rollout, 'only the controllers may write its status')
        return
      }
      // kubectl records the plan there in plain text.
      delete rollout.metadata.annotations?.[LAST_APPLIED]
      if (previous === undefined) {
        if (author === undefined) throw rejection(Rollout, rollout, 'it must be created by a user')
        rollout.spec = sealPlan(rollout, options.dryRun ? createKeySecret() : await ensureKey(registry))
        return
      }
      requireCreator(previous as Rollout, author)
      // The comparison of the steps would let others test their guesses of a Secret.
      const key = isOwner(previous as Rollout, author) ? findRolloutKey(registry) : undefined
      rollout.spec = updateSpec(rollout, previous as Rollout, key)
    },
    validateDelete: (object, { author }) => requireCreator(object as Rollout, author),
  }
}

export function findRolloutKey(registry: Pick<Registry, 'find'>): ApiObject | undefined {
  const entry = registry.find(KEY_LOCATION)
  return entry && objectOf(entry)
}

/** The key is created on first use, because the first Secret ties a store to its CA. */
async function ensureKey(registry: Registry): Promise<ApiObject> {
  if (findRolloutKey(registry) === undefined) {
    await registry.create(Secret, KEY_SECRET.namespace, createKeySecret()).catch(ignoreStatus(409))
    await registry.cacheSync.ensure()
  }
  return objectOf(registry.get(KEY_LOCATION))
}

function sealPlan(rollout: Rollout, key: ApiObject): RolloutSpec {
  const { metadata } = rollout
  const { command, steps, ...settings } = rollout.spec
  const bytes = measurePlan(rollout.spec)
  if (bytes > MAX_PLAN_BYTES)
    throw entityTooLarge(`the plan has ${bytes} bytes, and the limit is ${MAX_PLAN_BYTES}; use several Rollouts`)
  const inconsistency = findComposePlanError(rollout.spec)
  if (inconsistency) throw badRequest(`spec.command.compose is invalid: ${inconsistency}`)
  const plan: Plan = { steps, command }
  const objects = steps.flatMap(({ apply = [] }) => apply)
  const targets = objects.map((object) => {
    const { namespace = command?.defaultNamespace ?? metadata.namespace, name } = recordAt(object, 'metadata') ?? {}
    return `${object.kind}/${namespace}/${name}`
  })
  const digestTarget = (target: string): string => digestFor(key, [metadata.namespace], target).slice(0, DIGEST_LENGTH)
  return {
    ...settings,
    steps: steps.map(({ apply: _objects, ...step }) => step),
    sealedPlan: createSealer(key, metadata).seal('plan', plan),
    planDigest: digestFor(key, [metadata.uid], steps),
    targetDigests: [...new Set(targets.map(digestTarget))].toSorted(),
  }
}

/** Returns the spec to store. A repeated `kubectl apply` sends the steps again, and changes nothing. */
function updateSpec(rollout: Rollout, previous: Rollout, key: ApiObject | undefined): RolloutSpec {
  const { canceled, acknowledged, steps, sealedPlan, ...settings } = rollout.spec
  const stored = previous.spec
  const hasSameSteps =
    isDeepStrictEqual(steps, stored.steps) ||
    (key !== undefined && digestFor(key, [previous.metadata.uid], steps) === stored.planDigest)
  const hasSameSettings = Object.entries(settings).every(([field, value]) =>
    isDeepStrictEqual(value, stored[field as keyof RolloutSpec]),
  )
  if (!hasSameSteps || !hasSameSettings || (stored.canceled && canceled === false))
    throw rejection(Rollout, rollout, 'its plan cannot be changed or resumed; create a Rollout with another name')
  const { acknowledged: _earlier, ...updated } = stored
  if (sealedPlan === undefined && isFinished(previous)) delete updated.sealedPlan
  return { ...updated, ...(canceled && { canceled }), ...(acknowledged && { acknowledged }) }
}
