/** A namespace's Pod Security labels, parsed. */

import type { Metadata } from '../../../crds/kind/kind.ts'
import { POD_SECURITY } from '../../../lib/domain/workloads/pod-security.ts'
import { type Cause, invalidValue } from '../../registry/errors.ts'

/** From the least to the most restrictive. */
const LEVELS = ['privileged', 'baseline', 'restricted'] as const
const MODES = ['enforce', 'audit', 'warn'] as const
const LATEST = Number.POSITIVE_INFINITY

type Level = (typeof LEVELS)[number]
type Mode = (typeof MODES)[number]

export interface Standard {
  readonly level: Level
  /** The Kubernetes minor version whose definition of the level applies; infinite for `latest`. */
  readonly minor: number
}

export interface Policy extends Readonly<Record<Mode, Standard>> {
  /** Labels with invalid values, which only an earlier release can have stored. */
  readonly errors: readonly Cause[]
}

/** An invalid `enforce` level counts as restricted, and an invalid version as latest. */
export function policyOf(labels: Metadata['labels'] = {}): Policy {
  const errors: Cause[] = []
  const [enforce, audit, warn] = MODES.map((mode) => standardOf(labels, mode, errors)) as [Standard, Standard, Standard]
  // Workloads are never rejected, so without this default their authors would not learn that the pods will be.
  const inherits =
    labels[`${POD_SECURITY}warn`] === undefined &&
    isLevel(labels[`${POD_SECURITY}enforce`]) &&
    isStricter(enforce, warn)
  const minor = labels[`${POD_SECURITY}warn-version`] === undefined ? enforce.minor : warn.minor
  return { enforce, audit, warn: inherits ? { level: enforce.level, minor } : warn, errors }
}

function standardOf(labels: Readonly<Record<string, string>>, mode: Mode, errors: Cause[]): Standard {
  const [levelKey, versionKey] = [`${POD_SECURITY}${mode}`, `${POD_SECURITY}${mode}-version`]
  const { [levelKey]: level = 'privileged', [versionKey]: version = 'latest' } = labels
  const minor = /^v1\.(0|[1-9]\d*)$/.exec(version)?.[1]
  if (!isLevel(level))
    errors.push(invalidValue(`metadata.labels[${levelKey}]`, level, `must be one of ${LEVELS.join(', ')}`))
  if (minor === undefined && version !== 'latest')
    errors.push(invalidValue(`metadata.labels[${versionKey}]`, version, 'must be "latest" or "v1.x"'))
  return {
    level: isLevel(level) ? level : mode === 'enforce' ? 'restricted' : 'privileged',
    minor: minor === undefined ? LATEST : Number(minor),
  }
}

function isLevel(text: string | undefined): text is Level {
  return LEVELS.some((level) => level === text)
}

export function isStricter(one: Standard, other: Standard): boolean {
  return LEVELS.indexOf(one.level) > LEVELS.indexOf(other.level)
}

/** `restricted:latest`, `baseline:v1.30` */
export function standardText({ level, minor }: Standard): string {
  return `${level}:${minor === LATEST ? 'latest' : `v1.${minor}`}`
}
