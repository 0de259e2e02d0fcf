import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ignoredLines, parseLoadErrors } from '../../../../../node-agent/units/systemd/verify.ts'

const test = suite('output of systemd-analyze verify')

/** Output of systemd 252, without the directory of the candidate files. */
const CASES: readonly (readonly [title: string, output: string, refused: Readonly<Record<string, string>>])[] = [
  ['empty output rejects nothing', '', {}],
  [
    'a load failure is reported with all its messages',
    "a.service:3: Unknown key 'Bogus' in section [Service], ignoring.\na.service: Service has more than one ExecStart= setting. Refusing.\nUnit a.service has a bad unit file setting.\n",
    {
      'a.service':
        "Unit a.service has a bad unit file setting. a.service:3: Unknown key 'Bogus' in section [Service], ignoring. a.service: Service has more than one ExecStart= setting. Refusing.",
    },
  ],
  [
    'an unknown key alone is ignored, as systemd does',
    "a.service:3: Unknown key 'Bogus' in section [Service], ignoring.\n",
    {},
  ],
  [
    'a program that is missing now may be there when the unit starts',
    'a.service: Command /no/such is not executable: No such file or directory\n',
    {},
  ],
  [
    'a socket whose service is not there yet',
    'a.socket: service a.service not loaded, socket cannot be started.\n',
    {},
  ],
  [
    'a bad drop-in is reported with its file name',
    'a.service.d/x.conf:2: Neither a valid executable name nor an absolute path: x/y\nUnit a.service has a bad unit file setting.\n',
    {
      'a.service':
        'Unit a.service has a bad unit file setting. a.service.d/x.conf:2: Neither a valid executable name nor an absolute path: x/y',
    },
  ],
  [
    'errors of other units, even with a similar name, are ignored',
    'Unit other.service has a bad unit file setting.\nUnit a.service.d.service has a bad unit file setting.\n',
    {},
  ],
  ['a type that cannot be loaded from a file', 'Unit b.scope not found.\n', { 'b.scope': 'Unit b.scope not found.' }],
]

for (const [title, output, refused] of CASES)
  test(title, () => {
    assert.equal(Object.fromEntries(parseLoadErrors(output, ['a.service', 'a.socket', 'b.scope'])), refused)
  })

test("ignored settings are reported with their line and systemd's message", () => {
  const output = [
    "a.service:4: Invalid memory limit '1 GB', ignoring: Invalid argument",
    "a.service.d/x.conf:2: Unknown key 'Restrat' in section [Service], ignoring.",
    'a.service: Command /no/such is not executable: No such file or directory',
    "b@1.service:11: Unknown section 'Bogus'. Ignoring.",
  ]
  assert.equal(Object.fromEntries(ignoredLines(output.join('\n'))), {
    'a.service': [
      "line 4: Invalid memory limit '1 GB', ignoring: Invalid argument",
      "drop-in x.conf line 2: Unknown key 'Restrat' in section [Service], ignoring.",
    ],
    'b@1.service': ["line 11: Unknown section 'Bogus'. Ignoring."],
  })
})

test.run()
