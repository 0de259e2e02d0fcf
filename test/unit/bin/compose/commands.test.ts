/** The command lines of `flotilla compose`, and the rules for `run` and `exec` that need no container. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { containerPath } from '../../../../api-server/http/subresources/pod-streams.ts'
import { repeatsServer, withOverrides } from '../../../../bin/compose/commands/one-off.ts'
import type { ComposeProject } from '../../../../bin/compose/schema.ts'
import { createProgram } from '../../../../bin/program.ts'
import { wasInterrupted } from '../../../../controllers/workloads/job/compose.ts'
import { ONE_OFF_LABEL } from '../../../../crds/keys/compose.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { projectLabels } from '../../../../lib/domain/compose/names.ts'
import { createLineParser } from '../../../support/commands/parse.ts'

const parse = (line: string) => createLineParser(createProgram())(`compose ${line}`)

test('a flag means what it does in Compose at that position', () => {
  assert.equal(parse('-f a -f b -p x logs -f -n 5 web -t'), { follow: true, tail: '5', timestamps: true })
  assert.equal(parse('exec -T -e A=1 db psql -d shop -e --help'), { tty: false, env: ['A=1'] })
  assert.equal(parse('run --rm web ls -l -v'), { rm: true })
  assert.equal(parse('down -v -t 0'), { volumes: true, timeout: 0 })
})

test('an unsupported flag or an invalid value is refused before anything runs', () => {
  assert.throws(() => parse('up --exit-code-from tests'), /is not supported; use "flotilla compose run/)
  assert.throws(() => parse('up --no-start'), /is not supported/)
  for (const line of ['--dry-run down -v', 'down -v --dry-run']) assert.throws(() => parse(line), /is not supported/)
  assert.throws(() => parse('scale web'), /expected SERVICE=COUNT/)
})

test("--entrypoint is split like a shell's line, and drops the service's command", () => {
  const project = {
    services: { web: { command: ['serve'] } },
    substitutedWords: new Map(),
  } as unknown as ComposeProject
  const override = (entrypoint: string) =>
    withOverrides(project, 'web', { command: [], variables: [], entrypoint }).services.web
  assert.equal(override(`sh  -c 'echo "a b"' "c\\"" d\\ e ''`)?.entrypoint, ['sh', '-c', 'echo "a b"', 'c"', 'd e', ''])
  assert.equal(override('sh')?.command, [])
  assert.throws(() => override("sh -c 'echo"), /lacks a closing '/)
})

test('run -v takes a named volume of the project, and replaces the mount at its path', () => {
  const project = {
    services: { web: { volumes: [{ type: 'tmpfs', target: '/data' }] } },
    volumes: { data: { name: 'shop_data' } },
    substitutedWords: new Map(),
  } as unknown as ComposeProject
  const mount = (text: string) =>
    withOverrides(project, 'web', { command: [], variables: [], volume: [text] }).services.web?.volumes
  for (const text of ['data:/data:ro', 'shop_data:/data/:ro'])
    assert.equal(mount(text), [{ type: 'volume', source: 'data', target: '/data', read_only: true }])
  assert.throws(() => mount('./backup:/backup'), /is not a volume of the active services \(data\)/)
  assert.throws(() => mount('data'), /expected VOLUME:/)
})

test('run tells a second server from a client', () => {
  const repeats = (command: string[]) => repeatsServer({ command: ['app', 'serve'] }, { command, variables: [] })
  for (const command of [[], ['-c', 'fsync=off'], ['/usr/bin/postgres'], ['app', 'serve']]) assert.ok(repeats(command))
  for (const command of [['psql'], ['app', 'migrate'], ['postgres', '--version']]) assert.not.ok(repeats(command))
})

test("the Job controller replaces a service's evicted pod, but not that of run", () => {
  const evicted = (labels: object) => ({ metadata: { labels, deletionTimestamp: '2026-01-01T00:00:00Z' } }) as Pod
  assert.ok(wasInterrupted(evicted(projectLabels('shop'))))
  assert.not.ok(wasInterrupted(evicted({ ...projectLabels('shop'), [ONE_OFF_LABEL]: 'web' })))
})

test('the server lets exec choose its user only in a Compose pod that may run as root', () => {
  const execAsRoot = (labels: object, runAsNonRoot: boolean): string => {
    const spec = { securityContext: { runAsNonRoot }, containers: [{ name: 'web' }] }
    const status = { containerStatuses: [{ name: 'web', containerID: 'docker://1', state: { running: {} } }] }
    return containerPath(
      { metadata: { name: 'web', labels }, spec, status } as Pod,
      'exec',
      new URLSearchParams('user=0'),
    )
  }
  assert.is(execAsRoot(projectLabels('shop'), false), '/containers/1/exec')
  assert.throws(() => execAsRoot(projectLabels('shop'), true), /has runAsNonRoot/)
  assert.throws(() => execAsRoot({}, false), /require a pod of a Compose project/)
})

test.run()
