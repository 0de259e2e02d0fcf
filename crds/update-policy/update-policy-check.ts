/** Validation of an UpdatePolicy that does not depend on the state of machines. Pure. */
import { durationOr, parseDurationMs } from '../kind/duration.ts'
import type { ApiObject, Violation } from '../kind/kind.ts'
import { quantityNumber } from '../kind/quantity.ts'
import { type RebootSchedule, validateBlackout, validateWindow } from './reboot-windows.ts'

interface Spec extends RebootSchedule {
  readonly release?: object | undefined
  readonly channel?:
    | { readonly url: string; readonly keyring?: string | undefined; readonly interval?: string | undefined }
    | undefined
  readonly groups?: readonly { readonly label: string }[] | undefined
  readonly healthGates?: readonly object[] | undefined
  readonly stages?: readonly Stage[] | undefined
  readonly approvals?: readonly string[] | undefined
}

interface Stage {
  readonly name: string
  readonly machineSelector?: object | undefined
  readonly percent?: number | undefined
  readonly machines?: number | undefined
}

type Path = readonly (string | number)[]

/** Ratcheted: errors that the stored object already has are accepted, so that it stays updatable. */
export function checkUpdatePolicy(object: ApiObject, previous: ApiObject | undefined): Violation[] {
  const known = new Set(previous && validatePolicySpec(previous.spec as Spec).map(formatViolation))
  return validatePolicySpec(object.spec as Spec).filter((problem) => !known.has(formatViolation(problem)))
}

function formatViolation({ path, message }: Violation): string {
  return `${path.join('.')}: ${message}`
}

export function validatePolicySpec(spec: Spec): Violation[] {
  const { windows = [], blackouts = [], groups = [], healthGates = [] } = spec
  const problems = [
    ...windows.map((window, at) => problem(['windows', at], validateWindow(window))),
    ...blackouts.map((blackout, at) => problem(['blackouts', at], validateBlackout(blackout))),
    ...[['soak'], ['probation'], ['healthTimeout'], ['channel', 'interval'], ['drain', 'timeout']].map((path) =>
      validateDuration(spec, path),
    ),
    ...healthGates.flatMap((gate, at) => [
      validateDuration(spec, ['healthGates', at, 'timeout']),
      problem(
        ['healthGates', at],
        Object.keys(gate).every((key) => key === 'timeout') && 'must specify at least one check',
      ),
    ]),
    ...[
      ['limits', 'bandwidth'],
      ['limits', 'diskWrite'],
    ].map((path) => validateRate(spec, path)),
    ...groups.map(({ label }, at) =>
      problem(['groups', at, 'label'], isRepeated(groups, 'label', at) && duplicateMessage(label)),
    ),
  ]
  return [...problems.flat(), ...validateStages(spec), ...validateChannel(spec)]
}

function problem(path: Path, message: string | false | undefined): Violation[] {
  return message ? [{ path: ['spec', ...path], message }] : []
}

function isRepeated<Key extends string>(list: readonly Readonly<Record<Key, unknown>>[], key: Key, at: number) {
  return list.findIndex((each) => each[key] === list[at]?.[key]) < at
}

function duplicateMessage(name: string): string {
  return `${name} is specified more than once`
}

function textAt(spec: Spec, path: Path): string | undefined {
  let value: unknown = spec
  for (const step of path) value = (value as Record<string | number, unknown> | undefined)?.[step]
  return value as string | undefined
}

function validateDuration(spec: Spec, path: Path): Violation[] {
  const text = textAt(spec, path)
  try {
    if (text !== undefined) parseDurationMs(text)
    return []
  } catch (error) {
    return problem(path, (error as Error).message)
  }
}

function validateRate(spec: Spec, path: Path): Violation[] {
  const text = textAt(spec, path)
  return problem(
    path,
    text !== undefined && !(quantityNumber(text) > 0) && 'must be a positive number of bytes per second, such as 8M',
  )
}

const MIN_INTERVAL_MS = 1_000

function validateChannel({ channel }: Spec): Violation[] {
  if (channel === undefined) return []
  const { url, keyring, interval } = channel
  const isDirectory = URL.canParse(url) && /^https?:\/\/[^/@]+(?:\/|$)/.test(url) && !/[?#\s]/.test(url)
  const isPem = keyring === undefined || keyring.includes('-----BEGIN CERTIFICATE-----')
  return [
    ...problem(
      ['channel', 'url'],
      !isDirectory && 'must be an HTTP or HTTPS URL without credentials, query or fragment',
    ),
    ...problem(['channel', 'keyring'], !isPem && 'must contain PEM certificates, such as the content of authority.crt'),
    ...problem(['channel', 'keyring'], keyring?.includes('PRIVATE KEY') && 'must not contain a private key'),
    ...problem(
      ['channel', 'interval'],
      durationOr(interval, MIN_INTERVAL_MS) < MIN_INTERVAL_MS && 'must be at least 1s',
    ),
  ]
}

function validateStages({ stages = [], release, channel, approvals = [] }: Spec): Violation[] {
  // Packages differ between machines, so there is no common release for a stage to test.
  if (stages.length > 0 && release === undefined && channel === undefined)
    return problem(
      ['stages'],
      'stages require spec.release or spec.channel: package updates cannot be rolled out in stages',
    )
  let reached = 0
  const problems = stages.flatMap((stage, at) => {
    const path: Path = ['stages', at]
    const { percent, machines, machineSelector, name } = stage
    const share = machineSelector === undefined ? (percent ?? (machines === undefined ? 100 : 0)) : 0
    const isLess = share > 0 && share < reached
    const message = `${name} would cover ${share}% of the machines, fewer than the stages before it (${reached}%)`
    reached = Math.max(reached, share)
    return [
      ...problem([...path, 'name'], isRepeated(stages, 'name', at) && duplicateMessage(name)),
      ...problem(
        path,
        percent !== undefined && machines !== undefined && 'percent and machines are mutually exclusive',
      ),
      ...problem([...path, 'percent'], isLess && message),
      ...validateDuration({ stages }, [...path, 'pause']),
    ]
  })
  return [
    ...problems,
    ...approvals.flatMap((word, at) => problem(['approvals', at], word === '' && 'must not be empty')),
  ]
}
