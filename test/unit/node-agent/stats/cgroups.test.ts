/** Reading usage from the three cgroup layouts. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openCgroups, parseProcCgroup } from '../../../../node-agent/stats/cgroups.ts'
import type { Usage } from '../../../../node-agent/stats/usage.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('load: cgroups')

type Files = Readonly<Record<string, string>>

function treeOf(files: Files): string {
  const root = tempDir()
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  return root
}

const IN = 'system.slice/web.service'
const V1_STAT = 'cache 5\nrss 1\ninactive_file 1\ntotal_rss 300\ntotal_inactive_file 100\n'
const V2_STAT = 'anon 300\nfile 500\ninactive_file 100\n'
const CPU_STAT = 'usage_usec 7\nuser_usec 5\nsystem_usec 2\n'
const MEMORY = { usageBytes: 1000, workingSetBytes: 900, rssBytes: 300 }

const MACHINES: Readonly<Record<string, readonly [Files, Usage]>> = {
  'v1, with all controllers on': [
    {
      [`systemd/${IN}/cgroup.procs`]: '',
      [`cpuacct/${IN}/cpuacct.usage`]: '7000\n',
      [`memory/${IN}/memory.usage_in_bytes`]: '1000\n',
      [`memory/${IN}/memory.stat`]: V1_STAT,
      [`pids/${IN}/pids.current`]: '3\n',
    },
    { cpuNs: 7000, memory: MEMORY, tasks: 3 },
  ],
  'v1 and v2 beside it, where only v2 counts time': [
    {
      [`systemd/${IN}/cgroup.procs`]: '',
      [`unified/${IN}/cpu.stat`]: CPU_STAT,
      [`memory/${IN}/memory.usage_in_bytes`]: '1000\n',
      [`memory/${IN}/memory.stat`]: V1_STAT,
    },
    { cpuNs: 7000, memory: MEMORY, tasks: undefined },
  ],
  v2: [
    {
      'cgroup.controllers': 'cpu memory pids\n',
      [`${IN}/cpu.stat`]: CPU_STAT,
      [`${IN}/memory.current`]: '1000\n',
      [`${IN}/memory.stat`]: V2_STAT,
      [`${IN}/pids.current`]: '3\n',
    },
    { cpuNs: 7000, memory: MEMORY, tasks: 3 },
  ],
  'v2 without controllers': [
    { 'cgroup.controllers': '\n', [`${IN}/cpu.stat`]: CPU_STAT },
    { cpuNs: 7000, memory: undefined, tasks: undefined },
  ],
}

for (const [name, [files, usage]] of Object.entries(MACHINES))
  test(name, () => {
    const cgroups = openCgroups(treeOf(files))
    const group = cgroups.units('/').get('web.service')
    assert.ok(group)
    assert.equal(cgroups.usageOf(group), usage)
    assert.is(cgroups.usageOf(group, usage), usage, 'as it was known')
  })

test('units are found in every slice, but not inside other units', () => {
  const directories = [
    'init.scope',
    'system.slice/system-web.slice/web@1.service/own.service',
    'a.slice/a-b.slice/b.service',
    'system.slice/_memory.service',
  ]
  const root = treeOf({
    'cgroup.controllers': '',
    ...Object.fromEntries(directories.map((directory) => [`${directory}/cgroup.procs`, ''])),
  })
  const { units } = openCgroups(root)
  assert.equal([...units('/').keys()].sort(), ['b.service', 'init.scope', 'memory.service', 'web@1.service'])
  assert.is(units('/').get('memory.service')?.('unified'), '/system.slice/_memory.service')
  assert.equal([...units('/a.slice').keys()], ['b.service'])
  assert.is(units('/none').size, 0)
})

test('the cgroup of a process is parsed for each hierarchy', () => {
  const group = parseProcCgroup('9:name=systemd:/a\n4:memory:/m:x\n2:cpu,cpuacct:/c\n0::/u\n')
  assert.equal([group('memory'), group('cpuacct'), group('unified'), group('pids')], ['/m:x', '/c', '/u', undefined])
  assert.is(parseProcCgroup('')('memory'), undefined)
})

test.run()
