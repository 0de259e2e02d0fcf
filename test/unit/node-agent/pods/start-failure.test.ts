import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ContainerError, expireResolvedBackoffs, toStartFailure } from '../../../../node-agent/pods/start-failure.ts'

const test = suite('backoff of a failed start')
const NOW_MS = 1_800_000_000_000

test('a repeated failure doubles the backoff', () => {
  const error = new ContainerError('FailedMount', 'no volume')
  const second = toStartFailure(error, '', toStartFailure(error, '', undefined, NOW_MS), NOW_MS)
  assert.is(second.retryAtMs, NOW_MS + 20_000)
})

test('a failure after an early retry backs off again', () => {
  const resolved = new ContainerError('CreatePodSandboxError', 'the disk is full', () => true)
  const failures = new Map([['', toStartFailure(resolved, '', undefined, NOW_MS)]])
  expireResolvedBackoffs(failures)
  assert.is(failures.get('')?.retryAtMs, 0)
  const pressure = new ContainerError('CreatePodSandboxError', 'DiskPressure')
  assert.is(toStartFailure(pressure, '', failures.get(''), NOW_MS).retryAtMs, NOW_MS + 10_000)
})

test.run()
