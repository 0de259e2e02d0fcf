import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { compare, createManualRunner, parseManual } from '../../support/clients/manual.ts'

const test = suite('manual parser')

const TOKEN = '6w2cfb.h1d9x0v7q3mk5t8e'
const OTHER = 'aaaaaa.0123456789abcdef'

const OUTPUTS: readonly (readonly [title: string, shown: readonly string[], output: string, isAsShown: boolean])[] = [
  ['the same', ['one', 'two'], 'one\ntwo\n', true],
  ['whitespace is normalized', ['NAME AGE'], 'NAME      AGE  \n', true],
  ['a line too many', ['one'], 'one\ntwo\n', false],
  ['a line too few', ['one', 'two'], 'one\n', false],
  ['any lines', ['…', 'two'], 'zero\none\ntwo\n', true],
  ['any text of one line', ['a … c'], 'a b b c\n', true],
  ['another age', ['web 6s'], 'web 1m12s\n', true],
  ['another word in place of an age', ['web 6s'], 'web soon\n', false],
  ['another address', ['at 10.0.0.1:6443'], 'at 10.77.3.11:6443\n', true],
  ['another token', [`--token ${TOKEN}`], `--token ${OTHER}\n`, true],
  ['no token', [`--token ${TOKEN}`], '--token none\n', false],
  ['regular expression characters are literal', ['[a.b]* (c)'], '[a.b]* (c)\n', true],
]
for (const [title, shown, output, isAsShown] of OUTPUTS)
  test(`output comparison: ${title}`, () => assert.is(compare(shown, output) !== undefined, isAsShown))

const PAGE = `# A page

\`\`\`console
web-1$  one --now
first
second
$ two
\`\`\`

\`\`\`sh
web-1$ not a session
\`\`\`
`

test('commands are parsed with their hosts, line numbers and output', () => {
  assert.equal(parseManual(PAGE, 'page.md'), [
    { place: 'page.md:4', host: 'web-1', text: 'one --now', shown: ['first', 'second'] },
    { place: 'page.md:7', host: '', text: 'two', shown: [] },
  ])
})

const JOIN = `
\`\`\`console
a$ token
join 10.0.0.1 ${TOKEN} sha256:4be0…
b$ join 10.0.0.1 ${TOKEN} sha256:4be0…
joined
\`\`\`
`

test('output from one host can be run on the next, and a malformed page is rejected', async () => {
  const reported: string[] = []
  const shell = (output: string) => async (command: string) => {
    reported.push(command)
    return { code: 0, output }
  }
  const line = `join 10.77.3.11 ${OTHER} sha256:${'ab'.repeat(32)}`
  const commands = parseManual(JOIN, 'page.md')
  await createManualRunner({ a: shell(line), b: shell('joined') }, new Map())(commands)
  assert.equal(reported.splice(0), ['token', line])
  await createManualRunner(
    { a: shell('oops') },
    new Map(),
  )(commands).then(
    () => assert.unreachable(),
    ({ message }: Error) => assert.is(message, 'not as the manual says: page.md:3: a$ token\noops(exit code 0)'),
  )
  assert.equal(reported, ['token'])
})

test.run()
