/** What the first boot of a release does to a machine's /etc, with the real diff3 and systemd-sysusers. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { sysusersOf } from '../../../bin/os/build/tree.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const MERGE = resolve(import.meta.dirname, '../../../bin/os/files/usr/lib/flotilla-os/merge-etc')
const test = suiteOf('local changes in /etc', { needs: ['root', 'systemd'] })

function directoryOf(files: Readonly<Record<string, string>>, directory = tempDir()): string {
  mkdirSync(directory, { recursive: true })
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text, { mode: 0o640 })
  return directory
}

test("a release's changes are merged into edited files, and a rollback removes them again", () => {
  const old = directoryOf({ 'a b': 'a=1\n\nb=1\n', conflict: 'x=1\n' })
  const next = directoryOf({ 'a b': 'a=1\n\nb=1\nc=2\n', conflict: 'x=2\n', added: 'release\n' })
  const local = directoryOf({ 'a b': 'a=local\n\nb=1\n', conflict: 'x=local\n', added: 'local\n' })
  const merge = (from: string, to: string) => execFileSync('sh', [MERGE, from, to, local, local], { encoding: 'utf8' })
  const contents = () => readdirSync(local).map((name) => readFileSync(join(local, name), 'utf8'))
  assert.match(merge(old, next), 'kept the local /etc/conflict')
  assert.equal(contents(), ['a=local\n\nb=1\nc=2\n', 'local\n', 'x=local\n'])
  assert.is(statSync(join(local, 'a b')).mode & 0o777, 0o640)
  merge(old, next) // as after a power failure
  assert.equal(contents(), ['a=local\n\nb=1\nc=2\n', 'local\n', 'x=local\n'])
  merge(next, old)
  assert.equal(contents(), ['a=local\n\nb=1\n', 'local\n', 'x=local\n'])
})

test("a release's new accounts are added without changing or reusing the machine's IDs", () => {
  const root = tempDir()
  const machine = {
    passwd: 'web:x:100:100::/srv:/bin/false\nanna:x:101:101::/home/anna:/bin/bash\n',
    group: 'web:x:100:\nanna:x:101:\n',
  }
  directoryOf(machine, join(root, 'etc'))
  const passwd = 'db:x:100:100:A "db", 100%:/var/lib/db:/bin/sh\nweb:x:101:101::/srv:/bin/false\n'
  execFileSync('systemd-sysusers', ['--root', root, '-'], {
    input: sysusersOf(passwd, 'db:x:100:web\nweb:x:101:\n'),
    stdio: 'pipe',
  })
  const read = (name: string) => readFileSync(join(root, 'etc', name), 'utf8')
  assert.ok(read('passwd').startsWith(machine.passwd))
  const [, uid, gid] = /^db:x:(\d+):(\d+):A "db", 100%:\/var\/lib\/db:\/bin\/sh$/m.exec(read('passwd')) ?? []
  assert.ok(Number(uid) > 101 && Number(gid) > 101, read('passwd'))
  assert.match(read('group'), `db:x:${gid}:web\n`)
})

test.run()
