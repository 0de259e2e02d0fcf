import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { appendFileSync, readdirSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../../crds/keys/containers.ts'
import type { LogRecord } from '../../../../lib/domain/logs/api.ts'
import { openLogArchive } from '../../../../node-agent/logs/archive.ts'
import { listDockerFiles } from '../../../../node-agent/logs/docker-files.ts'
import { createLogSearch } from '../../../../node-agent/logs/endpoint.ts'
import { type EngineContainer, NOT_STARTED } from '../../../../node-agent/pods/engine-container.ts'
import type { PodIdentity } from '../../../../node-agent/pods/identities.ts'
import { observedPods } from '../../../../node-agent/pods/observed-pod.ts'
import { openPressureMonitor } from '../../../../node-agent/pods/pressure/monitor.ts'
import { log } from '../../../support/log.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('log archive')

type Container = EngineContainer & { readonly logPath: string }

const START_MS = Date.now() - 86_400_000
const at = (second: number): string => new Date(START_MS + second * 1_000).toISOString()
const record = (second: number, message = `${second}\n`, stream = 'stdout'): string =>
  `${JSON.stringify({ log: message, stream, time: at(second).replace(/\.?0{0,3}Z/, 'Z') })}\n`

async function openMachine(dataDir = tempDir(), crashesMs: readonly number[] = []) {
  const known = new Map<string, PodIdentity>()
  const containers = new Set<Container>()
  const identities = { get: (uid: string) => known.get(uid), count: () => known.size }
  const archive = await openLogArchive({ dataDir, identities, log })
  const runtime = () => ({ pods: [...observedPods([...containers]).values()], crashesMs })
  const handle = createLogSearch({ machineName: 'm1', archive, identities, runtime })
  const server = createServer((request, response) => {
    const query = new URLSearchParams(request.url?.slice(1))
    void handle(query, response.setHeader('connection', 'close'), new AbortController().signal)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const request = (query: Record<string, string>): Promise<Response> => {
    const parameters = new URLSearchParams({ namespace: 'shop', namespaceUid: 'uid-1', ...query })
    return fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/?${parameters}`)
  }
  return {
    dataDir,
    archive,
    request,
    /** `files` are the log file and its rotated predecessors. */
    run(pod: string, files: readonly string[], namespaceUid = 'uid-1'): Container {
      const logPath = join(tempDir(), 'json.log')
      for (const [index, content] of files.entries()) writeFileSync(index ? `${logPath}.${index}` : logPath, content)
      const [app = ''] = pod.split('-')
      const owners = [
        { kind: 'Pod', name: pod },
        { kind: 'StatefulSet', name: app },
      ]
      known.set(pod, { namespace: 'shop', namespaceUid, owners, labels: { app } })
      const labels = { [LABEL.uid]: pod, [LABEL.namespace]: 'shop', [LABEL.container]: 'c' }
      const container = { ...NOT_STARTED, id: randomUUID(), image: '', imageId: '', labels, logPath }
      containers.add(container)
      return container
    },
    async remove(container: Container): Promise<void> {
      await archive.keep(container)
      rmSync(dirname(container.logPath), { recursive: true })
      containers.delete(container)
      known.delete(container.labels[LABEL.uid] ?? '')
    },
    async search(query: Record<string, string> = {}): Promise<{ lines: string[]; warnings: string }> {
      const body = await (await request(query)).text()
      const records = body.split('\n').flatMap((line): LogRecord[] => (line ? [JSON.parse(line)] : []))
      const messages = (type: string) => records.filter((one) => one.type === type).map(({ message }) => message)
      return { lines: messages('Line'), warnings: messages('Incomplete').join('\n') }
    },
    [Symbol.asyncDispose]: async () => void (await once(server.close(), 'close')),
  }
}

test('live and archived logs are merged by time, for any period, pattern and tail', async () => {
  await using machine = await openMachine()
  const seconds = Array.from({ length: 12_000 }, (_, second) => second)
  const file = (has: (second: number) => boolean) =>
    seconds.map((second) => (has(second) ? record(second) : '')).join('')
  await machine.remove(
    machine.run('web-0', [file((s) => s % 3 === 0 && s > 500), file((s) => s % 3 === 0 && s <= 500)]),
  )
  machine.run('web-1', [file((s) => s % 3 !== 0)])
  const all = seconds.map(String)
  assert.equal(await machine.search(), { lines: all, warnings: '' })
  assert.equal(await machine.search({ since: at(9_000), until: at(9_100) }), {
    lines: all.slice(9_000, 9_101),
    warnings: '',
  })
  for (const tail of [0, 1, 11, 12, 700])
    assert.equal((await machine.search({ tail: String(tail) })).lines, all.slice(all.length - tail))
  assert.equal((await machine.search({ grep: '^7+$', tail: '2', until: at(800) })).lines, ['77', '777'])
  assert.equal((await machine.search({ grep: '^7+$', tail: '9' })).lines, ['7', '77', '777', '7777'])
})

test('a search selects by owner, label and container, and never reaches an earlier namespace', async () => {
  await using machine = await openMachine()
  await machine.remove(machine.run('web-0', [record(1)], 'uid-0'))
  machine.run('web-1', [record(2)], 'uid-0')
  await machine.remove(machine.run('web-0', [record(3)]))
  await machine.remove(machine.run('db-0', [record(4)]))
  assert.equal((await machine.search()).lines, ['3', '4'])
  assert.equal((await machine.search({ kind: 'StatefulSet', name: 'web' })).lines, ['3'])
  assert.equal((await machine.search({ kind: 'Pod', name: 'db-0' })).lines, ['4'])
  assert.equal((await machine.search({ labelSelector: 'app!=db' })).lines, ['3'])
  assert.equal((await machine.search({ container: 'other' })).lines, [])
})

test('a removal that is interrupted and repeated duplicates no line', async () => {
  await using machine = await openMachine()
  const container = machine.run('web-0', [record(1)])
  await machine.archive.keep(container)
  assert.equal((await machine.search()).lines, ['1'])
  await machine.remove(container)
  assert.equal((await machine.search()).lines, ['1'])
})

test('split lines are rejoined, and an unterminated last line is returned', async () => {
  await using machine = await openMachine()
  machine.run('web-0', [record(1, 'a') + record(2, 'error\r\n', 'stderr') + record(1, 'b\n') + record(3, 'end')])
  assert.equal((await machine.search()).lines, ['ab', 'error', 'end'])
})

test('a file that grows and is rotated after the listing is read as it was', async () => {
  const logPath = join(tempDir(), 'json.log')
  writeFileSync(logPath, record(1))
  const [file] = await listDockerFiles({ id: 'a', logPath })
  appendFileSync(logPath, record(2))
  renameSync(logPath, `${logPath}.1`)
  writeFileSync(logPath, record(3))
  assert.is(file && (await text(await file.read(0))), record(1))
})

test('damage loses only the damaged lines, with a warning', async () => {
  await using machine = await openMachine()
  await machine.remove(machine.run('web-0', [record(1)]))
  const directory = join(machine.dataDir, 'agent/pod-logs')
  for (const name of readdirSync(directory)) truncateSync(join(directory, name), 30)
  await machine.remove(machine.run('web-1', [`${record(2)}garbage\n{"log":"cut\0\0\0${record(3)}`]))
  const { lines, warnings } = await machine.search()
  assert.equal(lines, ['2', '3'])
  assert.match(warnings, 'damaged')
})

test('the zeros that a power cut leaves hide no other line, before or after archiving', async () => {
  await using machine = await openMachine()
  const zeros = '\0'.repeat(300_000)
  const container = machine.run('web-0', [['', record(10), record(20), record(30), ''].join(zeros)])
  const check = async (): Promise<void> => {
    assert.equal((await machine.search()).lines, ['10', '20', '30'])
    assert.equal((await machine.search({ since: at(15), until: at(25) })).lines, ['20'])
    assert.equal((await machine.search({ tail: '1' })).lines, ['30'])
  }
  await check()
  await machine.remove(container)
  await check()
})

test('a search warns of a power cut only if it may have lost selected lines', async () => {
  await using machine = await openMachine(tempDir(), [Date.parse(at(5_000))])
  await machine.remove(machine.run('web-0', [record(1) + record(1_000)]))
  machine.run('db-0', [record(9_000)])
  for (const query of [{}, { since: at(1_010), until: at(1_020) }])
    assert.match((await machine.search(query)).warnings, `lost power before its boot at ${at(5_000).slice(0, 19)}Z`)
  for (const query of [{ since: at(5_001) }, { until: at(500) }, { kind: 'Pod', name: 'db-0' }, { namespaceUid: 'x' }])
    assert.is((await machine.search(query)).warnings, '')
})

test('lines stay text, and a pattern matches across the parts of a long one', async () => {
  await using machine = await openMachine()
  const forged = `${record(9).trim()}\u001b[2J\0<script>$(id)`
  const parts = [`${'€'.repeat(5_461)}a`, `b${'€'.repeat(5_461)}`, 'c']
  const long = [...parts, '\n'].map((part) => record(2, part)).join('')
  await machine.remove(machine.run('web-0', [record(1, `${forged}\n`) + long]))
  assert.equal(await machine.search({ grep: '<script>\\$\\(id', until: at(1) }), { lines: [forged], warnings: '' })
  assert.equal((await machine.search({ grep: 'ab€+c$' })).lines, [parts.join('')])
})

test('an unwritable archive does not prevent a removal, and the loss is reported', async () => {
  const dataDir = tempDir()
  writeFileSync(join(dataDir, 'agent'), '')
  await using machine = await openMachine(dataDir)
  await machine.remove(machine.run('web-0', [record(1)]))
  assert.match((await machine.search()).warnings, 'lines of statefulset/web up to')
})

test('disk pressure empties the archive, and the affected searches say so after a restart', async () => {
  await using before = await openMachine()
  const { dataDir } = before
  await before.remove(before.run('web-0', [record(1)]))
  const pressure = await openPressureMonitor({ dataDir, evictionHard: 'nodefs.available<9999Ti' })
  await (await openLogArchive({ dataDir, identities: new Map(), pressure, log })).prune()
  await using machine = await openMachine(dataDir)
  const { lines, warnings } = await machine.search()
  assert.equal(lines, [])
  assert.match(warnings, 'lines of statefulset/web up to')
  for (const query of [{ since: at(2) }, { namespaceUid: 'uid-2' }, { kind: 'StatefulSet', name: 'db' }])
    assert.is((await machine.search(query)).warnings, '')
})

test('a machine refuses a search while 64 are open, whatever their namespaces', async () => {
  await using machine = await openMachine()
  const release = new AbortController()
  const released = once(release.signal, 'abort')
  machine.archive.segments = () => released.then(() => [])
  const responses = await Promise.all(
    Array.from({ length: 65 }, (_, index) => machine.request({ namespace: `tenant-${index}` })),
  )
  release.abort()
  await Promise.all(responses.map((response) => response.text()))
  assert.is(responses.filter(({ status }) => status === 429).length, 1)
  assert.equal(await machine.search(), { lines: [], warnings: '' })
})

test('an invalid query is refused', async () => {
  await using machine = await openMachine()
  for (const query of [{ grep: '(' }, { grep: '(a{99}){9}' }, { since: 'x' }, { tail: '-1' }, { namespaceUid: '' }])
    assert.match(await (await machine.request(query)).text(), '"code":400')
})

test.run()
