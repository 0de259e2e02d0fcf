/** Stored objects at a fixed time, and a runner for tables of expected health. */
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { createDiagnoser } from '../../../../api-server/diagnosis/index.ts'
import type { ControlPlaneState } from '../../../../api-server/diagnosis/source.ts'
import { KINDS } from '../../../../crds/index.ts'
import { type ApiObject, defineCustomKind, type Kind } from '../../../../crds/kind/kind.ts'
import { type Manifest, manifest, podSpec } from '../../../support/objects/workload-objects.ts'
import { createMemorySource } from './memory-source.ts'

export const NOW = new Date('2026-01-01T12:00:00Z')
export const ago = (seconds: number) => new Date(NOW.getTime() - seconds * 1_000).toISOString()
export const condition = (type: string, status: string, seconds: number, reason = type) => ({
  type,
  status,
  reason,
  message: reason,
  lastTransitionTime: ago(seconds),
})

export function stored(object: Manifest, status: object, metadata: object = {}): ApiObject {
  const {
    kind,
    metadata: { name },
  } = object
  const namespace = ['Machine', 'Unit', 'UpdatePolicy', 'Namespace', 'PersistentVolume', 'APIService'].includes(kind)
    ? undefined
    : 'default'
  const own = { name, namespace, uid: `${kind}/${name}`, generation: 1, creationTimestamp: ago(3_600) }
  return { ...object, metadata: { ...own, ...metadata }, status: { observedGeneration: 1, ...status } } as ApiObject
}

export const ownedBy = ({ apiVersion, kind, metadata: { name, uid } }: ApiObject) => ({
  ownerReferences: [{ apiVersion, kind, name, uid, controller: true }],
})
export const machine = (status: object, spec: object = {}) =>
  stored(manifest('flotilla.dev/v1', 'Machine', 'm1', { spec }), status)
export const READY = condition('Ready', 'True', 3_600)
export const M1 = machine({ conditions: [READY] })
export const LOST = { conditions: [condition('Ready', 'Unknown', 60)] }
export const REBOOTING = { desiredUpdate: { version: '2', allowReboot: true } }

export function pod(container: object, { isReady = false, seconds = 600, spec = {}, metadata = {} } = {}): ApiObject {
  const containerStatuses = [{ name: 'app', ready: isReady, restartCount: 0, ...container }]
  const conditions = [condition('Ready', isReady ? 'True' : 'False', seconds)]
  const object = manifest('v1', 'Pod', 'p', {
    spec: podSpec(undefined, spec, { nodeName: 'm1', restartPolicy: 'Always' }),
  })
  return stored(object, { phase: 'Running', startTime: ago(seconds), conditions, containerStatuses }, metadata)
}
export const running = (seconds: number) => ({ state: { running: { startedAt: ago(seconds) } } })
export const crashes = (restartCount: number) => ({
  restartCount,
  lastState: { terminated: { exitCode: 1, startedAt: ago(302), finishedAt: ago(300) } },
})
export const waiting = (reason: string) => ({ state: { waiting: { reason } } })
export const CRASHING = { ...crashes(3), ...waiting('CrashLoopBackOff') }

const DATABASE = defineCustomKind({
  group: 'example.com',
  version: 'v1',
  kind: 'Database',
  plural: 'databases',
  scope: 'Namespaced',
  subresources: [{ name: 'status' }],
  storedAs: 'example.com/v1',
  structure: {},
} as never)

export function createTestDiagnoser(objects: readonly ApiObject[], state?: ControlPlaneState) {
  const diagnoser = createDiagnoser(createMemorySource([...KINDS, DATABASE], [M1, ...objects]), () => NOW)
  return [diagnoser, { canRead: () => true, controlPlane: state && (async () => state) }] as const
}

/** Assesses the first object for a reader who may read all kinds but the `hidden` ones. */
export async function assessFirst(objects: readonly ApiObject[], hidden: readonly string[] = []) {
  const [diagnoser] = createTestDiagnoser(objects)
  const viewer = { canRead: ({ kind }: Kind) => !hidden.includes(kind), controlPlane: undefined }
  const { kind, metadata } = objects[0] as ApiObject
  const query = { objects: [{ kind, namespace: metadata.namespace, name: metadata.name }] }
  const [assessment] = (await diagnoser.objects(viewer, query)).assessments
  assert.ok(assessment)
  const { verdict, because, next, cause = assessment.waitingFor } = assessment
  const text = [verdict, ...because, cause?.message, cause?.logPath, ...next].join('\n')
  return { assessment, text, report: await diagnoser.fleet(viewer) }
}

/** The first object is assessed. `expected` is a health or the reason of a failure; `expected` matches the explanation. */
export type HealthCase = readonly [title: string, expected: string, objects: readonly ApiObject[], expected?: RegExp]

export function testCases(test: Test, cases: readonly HealthCase[]): void {
  for (const [title, expected, objects, pattern] of cases)
    test(`${title}: ${expected}`, async () => {
      const { assessment, text, report } = await assessFirst(objects)
      assert.is(assessment.cause?.reason ?? assessment.health, expected)
      if (pattern) assert.match(text, pattern)
      const listed = report.problems.find(({ object }) => object.kind === assessment.object.kind)
      assert.is(listed?.cause.reason, assessment.cause?.reason, 'the report about the fleet must agree')
    })
}
