import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ignoredSettings } from '../../../../crds/unit/ignored-settings.ts'

const test = suite('ignored settings in unit files')

const RUN = '[Service]\nExecStart=/bin/true\n'
const TABLE: readonly (readonly [content: string, warnings: readonly string[], name?: string])[] = [
  [`[Unit]\nRequiers=a.service\n${RUN}`, ['line 2: systemd ignores Requiers= in [Unit]: did you mean Requires=?']],
  [`${RUN}Restrat=always`, ['line 3: systemd ignores Restrat= in [Service]: did you mean Restart=?']],
  [`${RUN}restart=always`, ['line 3: systemd ignores restart= in [Service]: did you mean Restart=?']],
  [`${RUN}Wants=a.service`, ['line 3: systemd ignores Wants= in [Service]: it belongs in [Unit]']],
  [`${RUN}HyperMode=on`, ['line 3: systemd ignores HyperMode= in [Service]: no such option in systemd 258 or earlier']],
  [
    `[Servce]\nExecStart=/bin/true\nA=b`,
    ['line 2: systemd ignores all of [Servce] in a service unit: did you mean [Service]?'],
  ],
  [`${RUN}[Timer]\nOnBootSec=1`, ['line 4: systemd ignores all of [Timer] in a service unit']],
  [`After=a.service\n${RUN}`, ['line 1: assignment outside of a section, ignored']],
  [`[Unit]\n.include /etc/a\n${RUN}`, ['line 2: .include is ignored: put the settings into spec.dropIns']],
  [
    '[Service]\nExecStart=/bin/a \\\n\n  --b\n',
    ['line 3: an empty line ends the continuation of the previous line', "line 4: missing '=', line ignored"],
  ],
  [
    '[Service]\nExecStart=/bin/a \\ \n  --b\n',
    ['line 2: whitespace after the backslash prevents line continuation', "line 3: missing '=', line ignored"],
  ],
  [`${RUN}[X-Fleet]\nMachineOF=a.service`, ['line 4: [X-Fleet] MachineOF= is ignored: did you mean MachineOf=?']],
  [`${RUN}[X-Fleet]\nglobal=true`, ['line 4: [X-Fleet] global= is ignored: did you mean Global=?']],
  [`${RUN}[X-Fleet]\nGlobal=ture`, ['line 4: [X-Fleet] Global=ture is treated as false; use true or false']],
  [`${RUN}[X-Fleet]\nPriority=1`, ['line 4: [X-Fleet] Priority= is ignored: unknown option']],
  [
    `${RUN}[X-Fleet]\nMachineOf=web@*.service`,
    ['line 4: [X-Fleet] MachineOf=web@*.service matches no unit: use a full unit name, not a pattern'],
  ],
  [
    `${RUN}[X-Fleet]\nMachineMetadata=disk!=ssd`,
    [
      'line 4: [X-Fleet] MachineMetadata=disk!=ssd matches no machine: to exclude a value, use NotIn in spec.placement.machineSelector',
    ],
  ],
  [
    `${RUN}[X-Fleet]\nMachineMetadata=a=b c=d`,
    [
      'line 4: [X-Fleet] MachineMetadata=a=b c=d is ignored: use a single key=value pair, or quote several as in "a=b" "c=d"',
    ],
  ],
  // Valid, legacy, newer and third-party settings.
  [
    `[Unit]\nX-Team=a\n${RUN}StartLimitInterval=1\nRestartSteps=3\nCPUShares=1\n[X-Vendor]\nA=b\n[Install]\nWantedBy=a.target`,
    [],
  ],
  ['[Service]\nExecStart=/bin/a \\\n  # why\n  --b \\\n\n[Install]\nAlias=b.service\n', []],
  [
    `${RUN}[X-Fleet]\nX-ConditionMachineMetadata=a=b\nMachineMetadata="a=b" "c=d"\nConflicts=web@*.service\nGlobal=no`,
    [],
  ],
  ['[Timer]\nOnCalendar=daily\nUnit=a.service\n', [], 'a.timer'],
]

for (const [content, warnings, name = 'a.service'] of TABLE)
  test(JSON.stringify(content), () => assert.equal(ignoredSettings(name, content), warnings))

test('the unit files of the host produce no warnings', () => {
  const directory = '/usr/lib/systemd/system'
  const files = (existsSync(directory) ? readdirSync(directory, { withFileTypes: true }) : []).filter(
    (file) => file.isFile() && !/\.(?:conf|wants)$/.test(file.name),
  )
  const warnings = files.flatMap(({ name }) =>
    ignoredSettings(name, readFileSync(join(directory, name), 'utf8')).map((line) => `${name} ${line}`),
  )
  assert.equal(warnings, [])
})

test('a cached result is not reused for the same file under another unit type', () => {
  const warnings = (name: string) => ignoredSettings(name, RUN)
  assert.equal(warnings('a.service'), [])
  assert.equal(warnings('a.timer'), ['line 2: systemd ignores all of [Service] in a timer unit'])
  assert.equal(warnings('b.service'), [])
})

test.run()
