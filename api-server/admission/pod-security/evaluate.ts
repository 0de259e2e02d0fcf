/** Evaluates a pod or pod template against a Pod Security Standard. Pure. */

import type { Metadata } from '../../../crds/kind/kind.ts'
import type { PodSpec } from '../../../crds/kubernetes/pod/spec.ts'
import { BASELINE } from './baseline.ts'
import type { Container, Failure } from './check.ts'
import type { Standard } from './policy.ts'
import { restrictedChecks } from './restricted.ts'

/** A Pod or pod template that has passed schema validation. */
export interface PodLike {
  readonly metadata?: Pick<Metadata, 'annotations'>
  readonly spec: PodSpec
}

export function containersOf({ initContainers = [], containers, ephemeralContainers = [] }: PodSpec): Container[] {
  return [...initContainers, ...containers, ...ephemeralContainers]
}

/** Empty if the pod meets the standard. */
export function evaluate({ level, minor }: Standard, { metadata, spec }: PodLike): Failure[] {
  if (level === 'privileged') return []
  const subject = { annotations: metadata?.annotations ?? {}, spec, containers: containersOf(spec), minor }
  const checks = level === 'baseline' ? Object.values(BASELINE) : restrictedChecks(minor)
  return checks.flatMap((check) => check(subject) ?? [])
}
