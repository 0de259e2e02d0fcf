import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Progress, UpdateAttempt } from '../../../../node-agent/update/journal.ts'
import { type Desired, plan, type UpdateObservation } from '../../../../node-agent/update/plan.ts'

const test = suite('the next step of an update')

const OLD = { name: 'A', version: '1.0', isBooted: true, isGood: true, isNext: true }
const SPARE = { name: 'B', version: '2.0', isBooted: false, isGood: false, isNext: false }
const ENGINE = { slots: [OLD, SPARE], version: '1.0', compatible: 'test', pendingPackages: undefined }
const AFTER = {
  ...ENGINE,
  version: '2.0',
  slots: [
    { ...OLD, isBooted: false },
    { ...SPARE, isBooted: true },
  ],
}
const PACKAGES = { slots: [], version: '6.1', compatible: undefined, pendingPackages: 'linux-image-6.2' }
const RELEASE = { version: '2.0', url: 'https://images/2.0', sha256: 'b'.repeat(64) }
const TERMS = { gates: [], bootTries: 3, soakMs: 60_000, before: { failedUnits: [], running: [] } }
const TRIP: UpdateAttempt = { release: RELEASE, fromVersion: '1.0', fromSlot: 'A', terms: TERMS }
const GRANTED: Desired = { ...RELEASE, allowReboot: true, bootID: 'now' }
const UNHEALTHY = { reason: 'web is gone', timeoutMs: 300_000, durationMs: 60_000 }

const STEADY: Progress = { at: 'steady' }
const staged: Progress = { at: 'staged', release: RELEASE }
const leaving: Progress = { at: 'leaving', trip: TRIP, bootID: 'now', isActivated: false }
const trial: Progress = { at: 'trial', trip: TRIP, bootID: 'now', boots: 1, arrivedMs: 0 }

interface Case extends Partial<Omit<UpdateObservation, 'journal'>> {
  readonly title: string
  readonly progress?: Progress
  readonly journal?: Partial<UpdateObservation['journal']>
  /** Step, phase and a part of the message. */
  readonly next: readonly [string, string, string?]
}

/** Applies `common` as defaults to each case. */
function casesWith(cases: readonly Case[], common: Partial<Case>): readonly Case[] {
  return cases.map((one) => ({ ...common, ...one }))
}

const BEFORE: readonly Case[] = [
  { title: 'no release is desired', desired: undefined, next: ['wait', 'Idle', '1.0 is running'] },
  { title: 'a successful boot is marked as good first', journal: { keptBootID: 'before' }, next: ['markGood', 'Idle'] },
  { title: 'another release is desired', next: ['stage', 'Downloading'] },
  { title: 'the release is already running', desired: { version: '1.0' }, next: ['wait', 'Idle'] },
  { title: 'the release has no URL', desired: { version: '2.0' }, next: ['wait', 'Blocked', 'no URL'] },
  {
    title: 'the release was rejected before',
    journal: { rejected: [{ version: '2.0', sha256: RELEASE.sha256, reason: 'TooOld' }] },
    next: ['wait', 'Blocked', 'TooOld'],
  },
  {
    title: 'a rejected version with a new digest is a new release',
    journal: { rejected: [{ version: '2.0', sha256: 'c'.repeat(64), reason: 'TooOld' }] },
    next: ['stage', 'Downloading'],
  },
  { title: 'the staged release waits', progress: staged, next: ['wait', 'Staged'] },
  {
    title: 'the desired release differs from the staged one',
    progress: staged,
    desired: { ...RELEASE, sha256: 'c'.repeat(64) },
    next: ['stage', 'Downloading'],
  },
]

const IN_TURN = casesWith(
  [
    { title: 'a reboot lock is granted', desired: GRANTED, next: ['prepareReboot', 'Granted'] },
    {
      title: 'the reboot lock is for another boot',
      desired: { ...GRANTED, bootID: 'before' },
      next: ['wait', 'Staged', 'another boot'],
    },
    {
      title: 'the reboot lock names no boot',
      desired: { ...RELEASE, allowReboot: true },
      next: ['wait', 'Staged', 'another boot'],
    },
    {
      title: 'the reboot lock has expired',
      desired: GRANTED,
      lockRemainingMs: 0,
      next: ['wait', 'Staged', 'it expired'],
    },
    {
      title: 'the expiry of the reboot lock is invalid',
      desired: GRANTED,
      lockRemainingMs: Number.NaN,
      next: ['wait', 'Staged', 'it expired'],
    },
    {
      title: 'no window is open',
      desired: GRANTED,
      rebootForbiddenReason: 'the window is closed',
      next: ['wait', 'Staged', 'the window is closed'],
    },
    {
      title: 'an inhibitor blocks the reboot',
      desired: GRANTED,
      inhibitor: 'apt blocks a shutdown',
      next: ['wait', 'Granted', 'apt blocks'],
    },
  ],
  { progress: staged },
)

const ON_THE_WAY = casesWith(
  [
    { title: 'the reboot lock is used', next: ['activate', 'Activating'] },
    { title: 'the release is activated', progress: { ...leaving, isActivated: true }, next: ['reboot', 'Rebooting'] },
    {
      title: 'the reboot lock is revoked at the last moment',
      desired: RELEASE,
      next: ['withdraw', 'Staged', 'revoked'],
    },
    {
      title: 'the window closes at the last moment',
      rebootForbiddenReason: 'closed',
      next: ['withdraw', 'Staged', 'closed'],
    },
    {
      title: 'the new release has booted',
      progress: { ...leaving, bootID: 'before', isActivated: true },
      engine: AFTER,
      next: ['startTrial', 'Trial'],
    },
    {
      title: 'the old release has booted again',
      progress: { ...leaving, bootID: 'before', isActivated: true },
      next: ['fallBack', 'FellBack'],
    },
    {
      title: 'power failed before the release was activated',
      progress: { ...leaving, bootID: 'before' },
      next: ['withdraw', 'Staged'],
    },
  ],
  { progress: leaving, desired: GRANTED },
)

const ON_TRIAL = casesWith(
  [
    { title: 'the release is healthy', next: ['soak', 'Soaking'] },
    { title: 'the release is soaking', progress: { ...trial, wellSinceMs: 390_000 }, next: ['wait', 'Soaking'] },
    {
      title: 'the soak period has passed',
      progress: { ...trial, wellSinceMs: 300_000 },
      next: ['confirm', 'Confirmed'],
    },
    {
      title: 'the release becomes unhealthy again',
      progress: { ...trial, wellSinceMs: 390_000 },
      healthFailure: UNHEALTHY,
      next: ['resetSoak', 'Trial'],
    },
    {
      title: 'the release is unhealthy within the timeout',
      bootMs: 100_000,
      healthFailure: UNHEALTHY,
      next: ['wait', 'Trial', 'web is gone'],
    },
    { title: 'a unit restarts late', healthFailure: { ...UNHEALTHY, durationMs: 2_000 }, next: ['wait', 'Trial'] },
    { title: 'the release is unhealthy with a boot attempt left', healthFailure: UNHEALTHY, next: ['reboot', 'Trial'] },
    {
      title: 'the release is unhealthy in its last boot attempt',
      progress: { ...trial, boots: 3 },
      healthFailure: UNHEALTHY,
      next: ['startRollback', 'RollingBack', 'web is gone'],
    },
    {
      title: 'the machine rebooted during the trial',
      progress: { ...trial, bootID: 'before' },
      next: ['startTrial', 'Trial'],
    },
    { title: 'the boot loader has fallen back', engine: ENGINE, next: ['fallBack', 'FellBack'] },
  ],
  { progress: trial, engine: AFTER, bootMs: 400_000 },
)

const OF_PACKAGES = casesWith(
  [
    {
      title: 'packages require a reboot',
      desired: undefined,
      next: ['wait', 'Staged', 'linux-image-6.2 needs a reboot'],
    },
    {
      title: 'a reboot lock is granted for packages',
      desired: { version: 'any', allowReboot: true, bootID: 'now' },
      next: ['prepareReboot', 'Granted'],
    },
    {
      title: 'a release was staged before the A/B slots disappeared',
      progress: staged,
      next: ['withdraw', 'Idle', 'no longer has slots'],
    },
    {
      title: 'packages require no reboot',
      engine: { ...PACKAGES, pendingPackages: undefined },
      desired: undefined,
      next: ['wait', 'Idle'],
    },
    {
      title: 'an image is desired on a machine that uses packages',
      engine: { ...PACKAGES, pendingPackages: undefined },
      next: ['wait', 'Blocked', 'cannot install an image'],
    },
    {
      title: 'packages cannot be rolled back',
      progress: { ...trial, trip: { ...TRIP, fromSlot: undefined } } as Progress,
      healthFailure: UNHEALTHY,
      bootMs: 400_000,
      next: ['wait', 'Failed', 'web is gone'],
    },
  ],
  { engine: PACKAGES },
)

const GOOD_SPARE = { ...ENGINE, slots: [OLD, { ...SPARE, version: '0.9', isGood: true }] }
const BACK: Desired = { ...GRANTED, rollback: true }
const ON_REQUEST: readonly Case[] = [
  {
    title: 'a reboot is requested',
    isRebootRequested: true,
    desired: { ...GRANTED, version: '1.0', sha256: undefined } as Desired,
    next: ['prepareReboot', 'Granted'],
  },
  { title: 'a rollback is requested', desired: BACK, engine: GOOD_SPARE, next: ['startRollback', 'Granted'] },
  {
    title: 'a rollback is requested without a reboot lock',
    desired: { ...BACK, allowReboot: false },
    engine: GOOD_SPARE,
    next: ['wait', 'Staged'],
  },
  { title: 'there is no previous release', desired: BACK, next: ['wait', 'Blocked', 'no previous'] },
]

for (const { title, progress = STEADY, journal, next, ...view } of [
  ...[...BEFORE, ...IN_TURN, ...ON_THE_WAY, ...ON_TRIAL, ...OF_PACKAGES, ...ON_REQUEST],
])
  test(`the next update step when ${title}`, () => {
    const [deed, phase, words = ''] = next
    const step = plan({
      desired: RELEASE,
      isRebootRequested: false,
      engine: ENGINE,
      bootID: 'now',
      bootMs: 0,
      lockRemainingMs: 1_000,
      rebootForbiddenReason: undefined,
      delay: undefined,
      inhibitor: undefined,
      healthFailure: undefined,
      ...view,
      journal: { keptBootID: 'now', rejected: [], progress, ...journal },
    })
    assert.equal([step.do, step.phase], [deed, phase], step.message)
    assert.match(step.message, words)
  })

test.run()
