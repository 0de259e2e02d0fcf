import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../../crds/keys/containers.ts'
import { readCounters } from '../../../../node-agent/monitoring/cadvisor.ts'
import { family, render } from '../../../../node-agent/monitoring/exposition.ts'
import { createLogLinks } from '../../../../node-agent/monitoring/log-links.ts'
import type { EngineContainer } from '../../../../node-agent/pods/engine.ts'
import { openCgroups } from '../../../../node-agent/stats/cgroups.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('agent: monitoring')

function writeTree(files: Readonly<Record<string, string>>): string {
  const root = tempDir()
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(join(root, path, '..'), { recursive: true })
    writeFileSync(join(root, path), content)
  }
  return root
}

test('cgroup v1 and v2 yield the same counters', () => {
  const v1 = writeTree({
    'cpu/c/cpu.stat': 'nr_periods 10\nnr_throttled 4\nthrottled_time 1500000000\n',
    'cpu/c/cpu.cfs_quota_us': '50000\n',
    'cpu/c/cpu.cfs_period_us': '100000\n',
    'memory/c/memory.stat': 'cache 1\ntotal_cache 4096\n',
    'memory/c/memory.limit_in_bytes': '9223372036854771712\n',
    'memory/c/memory.oom_control': 'oom_kill_disable 0\noom_kill 2\n',
    'blkio/c/blkio.throttle.io_service_bytes': '8:0 Read 512\n8:0 Write 1024\nTotal 1536\n',
  })
  const v2 = writeTree({
    'cgroup.controllers': '',
    'c/cpu.stat': 'nr_periods 10\nnr_throttled 4\nthrottled_usec 1500000\n',
    'c/cpu.max': '50000 100000\n',
    'c/memory.stat': 'file_mapped 1\nfile 4096\n',
    'c/memory.max': 'max\n',
    'c/memory.events': 'oom 3\noom_kill 2\n',
    'c/io.stat': '8:0 rbytes=512 wbytes=1024 rios=1\n',
  })
  const expected = {
    periods: 10,
    throttledPeriods: 4,
    throttledSeconds: 1.5,
    quotaUs: 50_000,
    periodUs: 100_000,
    cacheBytes: 4_096,
    limitBytes: undefined,
    oomKills: 2,
    disks: new Map([['8:0', { readBytes: 512, writtenBytes: 1_024 }]]),
  }
  for (const root of [v1, v2])
    assert.equal(
      readCounters(openCgroups(root), () => '/c'),
      expected,
    )
})

test('label values are escaped, and unknown values are omitted', () => {
  const families = [
    family('a_total', 'A.', [
      [{ unit: 'x\\x2d"\n' }, 1],
      [{}, undefined],
    ]),
    family('b', 'B.', Number.NaN),
  ]
  assert.is(render(families), '# HELP a_total A.\n# TYPE a_total counter\na_total{unit="x\\\\x2d\\"\\n"} 1\n')
})

test('log links are created, survive an empty listing, and are removed with their log', async () => {
  const root = writeTree({ 'docker/id.log': 'hello', 'pods/other/c/0.log': 'foreign' })
  const logPath = join(root, 'docker/id.log')
  const start = { id: 'abc', labels: { [LABEL.attempt]: '2' }, logPath } as unknown as EngineContainer
  const pod = (name: string) => ({
    uid: 'u',
    namespace: 'shop',
    name,
    sandboxes: [],
    containers: new Map([['app', [start]]]),
  })
  const log = pino({ level: 'silent' })
  await createLogLinks(log, root)([pod('web'), pod('x'.repeat(253))])
  await createLogLinks(log, root)([])
  assert.is(readdirSync(join(root, 'containers')).length, 2)
  for (const path of ['containers/web_shop_app-abc.log', 'pods/shop_web_u/app/2.log'])
    assert.is(readFileSync(join(root, path), 'utf8'), 'hello')
  rmSync(logPath)
  await createLogLinks(log, root)([])
  assert.equal([readdirSync(join(root, 'containers')), readdirSync(join(root, 'pods'))], [[], ['other']])
})

test.run()
