import { chmodSync, renameSync, rmSync, statSync, symlinkSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { hashContext, listBaseImages } from '../../../../bin/compose/images/build-inputs.ts'
import { writeFiles, writeProject } from '../../../support/compose/compose.ts'
import { until } from '../../../support/until.ts'

const test = suite('the inputs of a build')

function hashSettled(context: string): Promise<string> {
  return until(() => hashContext(context, Date.now()), { what: 'the hash of the context' })
}

test('every image that a Dockerfile reads is found', () => {
  const dockerfile =
    '\ufefffrom --platform=linux/arm64 \\ \r\n# why\n\n a:1 AS x\nFROM scratch\nCOPY --chown=1 --from=b / /\nADD c /'
  assert.equal(listBaseImages(dockerfile), ['a:1', 'b'])
  assert.equal(listBaseImages('FROM a AS a\nFROM a AS X\nFROM x\nCOPY --from=x / /\nCOPY --from=0 / /'), ['a'])
})

test('a Dockerfile with inputs that only the builder knows is always built', () => {
  const lines = ['FROM a:$V', 'ADD https://a.invalid/b /', 'add $URL /', 'ONBUILD COPY --from=b / /', '# escape=`']
  for (const line of lines) assert.is(listBaseImages(`${line}\nFROM a`), undefined, line)
})

test('any change to a file changes the hash, also if it keeps the size and the modification time', async () => {
  const context = writeProject('app', { 'src/a': '1' })
  const [file, renamed] = [join(context, 'src/a'), join(context, 'src/b')]
  const rewrite = (content: string): void => {
    writeFiles(context, { 'src/a': content })
    utimesSync(file, 1, 1)
  }
  const changes = [
    () => rewrite('2'),
    () => rewrite('3'),
    () => chmodSync(file, 0o755),
    () => renameSync(file, renamed),
    () => symlinkSync('..', file),
    () => rmSync(renamed),
  ]
  for (const change of changes) {
    const before = await hashSettled(context)
    change()
    assert.is.not(await hashSettled(context), before, String(change))
  }
})

test('an ignored file is left out, unless an exception may apply', async () => {
  for (const [rules, isIgnored] of Object.entries({ '/logs/': true, 'logs\n!logs/a': false, a: false })) {
    const context = writeProject('app', { '.dockerignore': rules, 'logs/a': '1' })
    const before = await hashSettled(context)
    writeFiles(context, { 'logs/a': '22' })
    assert.is((await hashSettled(context)) === before, isIgnored, rules)
  }
})

test('there is no hash while another write could get the same timestamp', async () => {
  const context = writeProject('app', { a: '1' })
  assert.is(await hashContext(context, statSync(join(context, 'a')).ctimeMs), undefined)
})

test.run()
