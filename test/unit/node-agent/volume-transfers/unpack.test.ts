/** Feeds bad archives to the real tar. */
import { createReadStream, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { unpackArchive } from '../../../../node-agent/volume-transfers/import/unpack.ts'
import { shell } from '../../../support/backups/odd-files.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('unpacking an import')

/** `script` runs among the files `a` and `b`, and prints an archive. `$OUTSIDE` is a directory beside the volume. */
async function unpack(script: string, allowLive = false): Promise<string> {
  const root = tempDir()
  const [source = '', outside = '', volume = ''] = ['source', 'outside', 'volume'].map((name) => join(root, name))
  for (const directory of [source, outside, volume]) mkdirSync(directory)
  writeFileSync(join(outside, 'secret'), 'secret')
  await shell(source, `OUTSIDE=${outside}; echo one >a; echo two >b; { ${script}; } >../archive`)

  const options = { isGzipped: script.includes('gzip'), allowLive, signal: new AbortController().signal }
  const outcome = await unpackArchive(createReadStream(join(root, 'archive')), volume, options).then(
    ({ entries, hasRoot, warnings }) => `${entries} entries ${hasRoot ? 'with' : 'without'} a root${warnings.join()}`,
    errorMessage,
  )
  assert.equal(readdirSync(outside), ['secret'])
  assert.is(readFileSync(join(outside, 'secret'), 'utf8'), 'secret')
  assert.is(statSync(join(outside, 'secret')).nlink, 1)
  return outcome
}

const LEAVES = /a path that leaves the volume/
const CASES: Readonly<Record<string, readonly [script: string, outcome: RegExp]>> = {
  'a complete archive': ['tar -c .', /^3 entries with a root/],
  'a root that is named /': ["tar -cP --no-recursion --transform 's,^[.]$,/,' . a b", /^3 entries with a root$/],
  'an absolute path after that root': [
    `tar -cP --no-recursion --transform 's,^[.]$,/,' --transform "s,^a,$OUTSIDE/new," . a`,
    LEAVES,
  ],
  'an AppleDouble file': ['cp a ._a; tar -c .', /^4 entries.*AppleDouble.*_a"/],
  'a gzipped archive': ['tar -c . | gzip', /^3 entries with a root/],
  'an archive without directories': ['mkdir d; mv a d; tar -c d/a b', /^2 entries without a root/],
  'a name that imitates the end marker': [
    String.raw`touch $'x\nblock 2: ** Block of NULs **\nblock 3: ** Block of NULs **'; tar -c x* | head -c 512`,
    /truncated/,
  ],
  'empty input': ['true', /not a tar archive|truncated/],
  text: ['seq 1000', /not a tar archive/],
  'only an end marker': ['head -c 1024 /dev/zero', /has no files/],
  'a cut within a file': ['tar -c a b | head -c 1538', /truncated/],
  'a cut between two members': ['tar -c a b | head -c 1024', /truncated/],
  'a cut before the end marker': ['tar -c a b | head -c 2048', /truncated/],
  'a cut within a header': ['tar -c a b | head -c 1100', /truncated/],
  'a cut in the gzip trailer': ['tar -c . | gzip | head -c -4', /truncated/],
  'a wrong gzip checksum': ['tar -c . | gzip | head -c -8; printf 12345678', /damaged/],
  'two archives': ['tar -c a; tar -c b', /"b" follows the end of the archive/],
  'a parent directory': ["tar -cP --transform 's,^a,../outside/secret,' a", LEAVES],
  'a parent directory within a path': ["tar -cP --transform 's,^a,d/../../outside/new,' a", LEAVES],
  'an absolute path': ['tar -cP --transform "s,^a,$OUTSIDE/new," a', LEAVES],
  'a path through an absolute link': [`ln -s $OUTSIDE l; tar -c --transform 's,^a,l/secret,' l a`, LEAVES],
  'a path through a relative link': [`ln -s ../outside l; tar -c --transform 's,^a,l/new,' l a`, LEAVES],
  'a hard link to another file': ['ln a h; tar -cP --transform "s,^a,$OUTSIDE/secret,RS" a h', LEAVES],
  'a hard link through a link': [`ln -s $OUTSIDE l; ln a h; tar -c --transform 's,^a,l/secret,RS' l a h`, LEAVES],
  'a link in place of the root': [`ln -s $OUTSIDE l; tar -c --transform 's,^l,.,' l a`, /cannot extract/],
  'a device node': ['tar -C /dev -c null', /"null" is a device node/],
  'a running database': ['touch postmaster.pid; tar -c .', /PostgreSQL is running/],
  'the lock file of a stopped MongoDB': ['touch mongod.lock; tar -c .', /^4 entries/],
}

for (const [name, [script, outcome]] of Object.entries(CASES))
  test(`${name} yields ${outcome}, and changes nothing outside the volume`, async () =>
    assert.match(await unpack(script), outcome))

test('a crashed database is accepted on request', async () =>
  assert.match(await unpack('touch postmaster.pid; tar -c .', true), /^4 entries/))

test.run()
