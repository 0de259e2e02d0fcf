/** An image's HEALTHCHECK as a readiness probe. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { IMAGE_HEALTH_CHECK } from '../../../../crds/keys/workloads.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { PodContainer } from '../../../../node-agent/pods/plan.ts'
import {
  findHealthCheck,
  healthCheckLabels,
  type ImageHealthConfig,
  parseImageHealthCheck,
} from '../../../../node-agent/pods/probes/health-check.ts'

const test = suite("pods: an image's health check")
const SECOND = 1e9

function find(image: ImageHealthConfig, annotation: string | undefined, fields: object = {}) {
  const container = { name: 'c', ...fields } as PodContainer
  const annotations = annotation === undefined ? {} : { [IMAGE_HEALTH_CHECK]: annotation }
  const pod = { metadata: { annotations }, spec: { containers: [container] } } as unknown as Pod
  return findHealthCheck(pod, container, healthCheckLabels(pod, parseImageHealthCheck(image)))
}

test("the command has Docker's forms and defaults", () => {
  const defaults = { periodSeconds: 30, timeoutSeconds: 30, failureThreshold: 3, successThreshold: 1 }
  assert.equal(find({ Healthcheck: { Test: ['CMD', 'check', '-q'], Interval: 0 } }, '{}'), {
    probe: { exec: { command: ['check', '-q'] }, ...defaults },
    startupMs: 90_000,
  })
  const Healthcheck = { Test: ['CMD-SHELL', 'a || b'] }
  assert.equal(find({ Healthcheck }, '{}')?.probe.exec?.command, ['/bin/sh', '-c', 'a || b'])
  assert.equal(find({ Healthcheck, Shell: ['bash', '-ec'] }, '{}')?.probe.exec?.command, ['bash', '-ec', 'a || b'])
})

test('there is no probe without a check or without the annotation', () => {
  for (const Test of [['NONE'], [], ['CMD'], null]) assert.is(find({ Healthcheck: { Test } }, '{}'), undefined)
  assert.is(find({}, '{"periodSeconds":1}'), undefined)
  assert.is(find({ Healthcheck: { Test: ['CMD', 'check'] } }, undefined), undefined)
})

test("the annotation overrides the image's timing, and the container's own probe overrides its check", () => {
  const timing = { Interval: 5 * SECOND, Timeout: 1.5 * SECOND, StartPeriod: 60 * SECOND, Retries: 2 }
  const image = { Healthcheck: { Test: ['CMD', 'check'], ...timing } }
  const { probe, startupMs } = find(image, '{"periodSeconds":7}') ?? {}
  assert.equal([probe?.periodSeconds, probe?.timeoutSeconds, probe?.failureThreshold, startupMs], [7, 1.5, 2, 74_000])
  const readinessProbe = { tcpSocket: { port: 80 }, periodSeconds: 4, failureThreshold: 5 }
  assert.equal(find(image, '{"startPeriodSeconds":10}', { readinessProbe }), {
    probe: readinessProbe,
    startupMs: 30_000,
  })
})

test.run()
