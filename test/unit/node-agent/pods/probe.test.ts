/** The success and failure thresholds of probes. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startProbe } from '../../../../node-agent/pods/probes/probe.ts'

const test = suite('pods: probes')

/** Returns the probe state after the results: `+` is a success, `-` a failure and `?` inconclusive. */
async function after(
  responses: string,
  settings: object,
  isFinalResult = (_: boolean) => false,
): Promise<(boolean | number)[]> {
  const reported: boolean[] = []
  let requestCount = 0
  await new Promise<void>((resolve) => {
    const probe = startProbe({
      periodSeconds: 0,
      firstDelayMs: 0,
      ...settings,
      onFailure: () => undefined,
      isFinalResult,
      runProbe: async () => {
        const response = responses[requestCount++]
        if (response === undefined || requestCount > responses.length) probe.stop()
        if (response === undefined) resolve()
        return response === '?' || response === undefined ? undefined : { isSuccess: response === '+', message: '' }
      },
      onResult: (isSuccess) => {
        reported.push(isSuccess)
        if (isFinalResult(isSuccess)) resolve()
      },
    })
  })
  return reported
}

test('the default thresholds are one success and three failures', async () => {
  assert.equal(await after('--+--+---', {}), [true, false])
})

test('thresholds count consecutive results and ignore inconclusive ones', async () => {
  assert.equal(await after('+-++-?-', { successThreshold: 2, failureThreshold: 2 }), [true, false])
})

test('probing stops after a final failure', async () => {
  assert.equal(await after('+-+', { failureThreshold: 1 }, (isSuccess) => !isSuccess), [true, false])
})

test.run()
