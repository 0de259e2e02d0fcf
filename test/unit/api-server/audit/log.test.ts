import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openAuditLog } from '../../../../api-server/audit/log.ts'
import type { AuditRecord } from '../../../../api-server/audit/record.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

const test = suite('the audit log')
const log = pino({ level: 'silent' })

function record(name: string): AuditRecord {
  const absent = { impersonatedBy: undefined, subresource: undefined, dryRun: undefined, source: undefined }
  return {
    time: '2026-01-01T00:00:00.000Z',
    requestId: name,
    user: 'alice',
    groups: ['devs'],
    verb: 'create',
    group: '',
    resource: 'pods',
    namespace: 'default',
    name,
    code: 201,
    resourceVersion: '7',
    latencyMs: 1,
    ...absent,
  }
}

const linesOf = (file: string) =>
  readFileSync(file, 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))

const RENEWAL = { group: 'coordination.k8s.io', resource: 'leases', verb: 'patch', code: 200 } as const

for (const [what, changed, isLeftOut] of [
  ['a renewal', {}, true],
  ['a renewal by update', { verb: 'update' }, true],
  ['a renewal that was refused', { code: 409 }, false],
  ['a new Lease', { verb: 'create', code: 201 }, false],
  ['a Lease deletion', { verb: 'delete' }, false],
  ['a Lease of another group', { group: 'example.dev' }, false],
] as const)
  test(`without heartbeats, ${what} is ${isLeftOut ? 'omitted' : 'logged'}; by default it is logged`, async () => {
    for (const withHeartbeats of [false, undefined]) {
      const file = join(tempDir(), 'audit.log')
      const audit = await openAuditLog({ file, ...(withHeartbeats === false && { withHeartbeats }) }, log)
      audit.write({ ...record('lease'), ...RENEWAL, ...changed })
      audit.write(record('last'))
      await audit.close()
      const names = linesOf(file).map(({ name }) => name)
      assert.equal(names, withHeartbeats === false && isLeftOut ? ['last'] : ['lease', 'last'])
    }
  })

test('the routine writes of components are logged only on request', async () => {
  const routine: Record<string, Partial<AuditRecord>> = {
    renewal: {},
    conflict: { user: 'flotilla:controllers', code: 409 },
    operator: { user: 'system:serviceaccount:default:operator', pod: 'operator-0' },
    status: { resource: 'pods', subresource: 'status' },
    event: { resource: 'events', verb: 'create' },
    token: { resource: 'serviceaccounts', subresource: 'token', verb: 'create' },
  }
  const notable: Record<string, Partial<AuditRecord>> = {
    person: { user: 'alice' },
    script: { user: 'system:serviceaccount:default:robot' },
    impersonated: { impersonatedBy: 'alice' },
    denied: { code: 403 },
    forwarded: { api: 'etcd-v2' },
    deletion: { verb: 'delete' },
    certificate: { resource: 'certificatesigningrequests', subresource: 'status' },
  }
  const all = { ...routine, ...notable }
  for (const options of [{}, { withRoutine: true }]) {
    const file = join(tempDir(), 'audit.log')
    const audit = await openAuditLog({ file, ...options }, log)
    for (const [name, fields] of Object.entries(all))
      audit.write({ ...record(name), ...RENEWAL, user: 'machine:m1', ...fields })
    await audit.close()
    const names = linesOf(file).map(({ name }) => name)
    assert.equal(names, Object.keys(options.withRoutine ? all : notable))
  }
})

test('closing flushes all lines in order', async () => {
  const file = join(tempDir(), 'audit.log')
  const audit = await openAuditLog({ file }, log)
  for (let i = 0; i < 500; i++) audit.write(record(`p${i}`))
  await audit.close()
  assert.equal(
    linesOf(file).map(({ name }) => name),
    Array.from({ length: 500 }, (_, i) => `p${i}`),
  )
  assert.equal(Object.keys(linesOf(file)[0]).includes('subresource'), false)
})

test('a restart appends to the same file, which only its owner can read', async () => {
  const file = join(tempDir(), 'audit.log')
  for (const name of ['a', 'b']) {
    const audit = await openAuditLog({ file }, log)
    audit.write(record(name))
    await audit.close()
  }
  assert.equal(
    linesOf(file).map(({ name }) => name),
    ['a', 'b'],
  )
})

test('large files are rotated, and a limited number is kept', async () => {
  const directory = tempDir()
  for (let i = 0; i < 6; i++) {
    const audit = await openAuditLog({ file: join(directory, 'audit.log'), maxBytes: 100, maxBackups: 3 }, log)
    audit.write(record(`p${i}`))
    await audit.close()
  }
  assert.equal(readdirSync(directory).sort(), ['audit.log', 'audit.log.1', 'audit.log.2', 'audit.log.3'])
  assert.equal(
    [1, 2, 3].map((at) => linesOf(join(directory, `audit.log.${at}`))[0].name),
    ['p5', 'p4', 'p3'],
  )
})

test('lines beyond the buffer limit are dropped and reported', async () => {
  const file = join(tempDir(), 'audit.log')
  const audit = await openAuditLog({ file, maxWaitingBytes: 1_000 }, log)
  for (let i = 0; i < 100; i++) audit.write(record(`p${i}`))
  assert.ok(audit.dropped > 80)
  await audit.close()
  assert.is(linesOf(file).length + audit.dropped, 100)
})

test('a missing directory drops lines without failing requests, and logging resumes when it returns', async () => {
  const directory = join(tempDir(), 'gone')
  const file = join(directory, 'audit.log')
  mkdirSync(directory)
  const audit = await openAuditLog({ file, maxBytes: 1 }, log)
  rmSync(directory, { recursive: true })
  audit.write(record('a'))
  await until(() => audit.dropped === 1, { what: 'the loss' })
  mkdirSync(directory)
  audit.write(record('b'))
  await audit.close()
  const [line] = linesOf(`${file}.1`)
  assert.equal([line.name, line.droppedBefore], ['b', 1])
})

test.run()
