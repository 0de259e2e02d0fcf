/** `flotilla os install` with a small image, on files and loop devices. */
import { execFileSync } from 'node:child_process'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const FLOTILLA = `${process.execPath} ${resolve(import.meta.dirname, '../../../dist/flotilla.js')}`
const test = suiteOf('os install', { needs: ['root', 'namespaces', 'loop devices', 'grub in qemu'] })

let directory = ''
const sh = (script: string) =>
  execFileSync('sh', ['-ec', script], { cwd: directory, encoding: 'utf8', stdio: 'pipe' }).trim()

async function attempt(script: string, stdin = '') {
  const { code, stdout, stderr } = await runProcess(['sh', '-ec', script], { cwd: directory, stdin })
  return `${stdout}${stderr}exit ${code}`
}

test.before(() => {
  directory = tempDir()
  sh(`truncate -s 300M os.img
    printf 'label: gpt\\nstart=2M,size=4M,name=flotilla-boot\\nstart=6M,size=144M,name=system-a\\nstart=150M,size=144M,name=system-b\\nstart=294M,size=4M,name=flotilla-data\\n' | sfdisk -q os.img
    mformat -i os.img@@2M -T 8192 ::
    mkdir slot; head -c 3M /dev/urandom >slot/file; mksquashfs slot slot.img -quiet -no-progress -noD
    dd if=slot.img of=os.img bs=1M seek=6 conv=notrunc
    printf '#cloud-config\\nhostname: web-1\\n' >user-data`)
})

test('install writes the OS slot, the user data, and a partition table that spans the disk', async () => {
  const output = await attempt(`truncate -s 2G disk; ${FLOTILLA} os install os.img disk --cloud-config user-data --yes`)
  assert.match(output, /installed os\.img on disk.*exit 0/s)
  sh('cmp -i 6M:0 -n $(stat -c %s slot.img) disk slot.img; mtype -i disk@@2M ::user-data | cmp - user-data')
  assert.match(sh('sfdisk --verify disk 2>&1'), 'No errors detected')
  assert.ok(JSON.parse(sh('sfdisk --json disk')).partitiontable.lastlba * 512 > 2 ** 31 - 2 ** 20)
})

test('bad input and a declined confirmation leave the disk unchanged', async () => {
  sh(`truncate -s 2G blank; truncate -s 1G small; cp --sparse=always os.img cut.img; truncate -s 100M cut.img
    printf '#cloud-config\\nhostname: [' >invalid`)
  const install = (args: string) => attempt(`${FLOTILLA} os install ${args}`)
  const results = await Promise.all([
    install('os.img small --yes'),
    install('cut.img blank --yes'),
    install('user-data blank --yes'),
    install('os.img os.img --yes'),
    install('os.img blank --yes --cloud-config invalid'),
    install('os.img blank'),
    attempt(`script -qec '${FLOTILLA} os install os.img blank' /dev/null`, 'no\n'),
  ])
  const expected = [
    'too small',
    'is incomplete',
    'not a disk image',
    'the image itself',
    'invalid has 1 error',
    'add --yes',
    'canceled',
  ]
  for (const [index, text] of expected.entries()) assert.match(results[index] ?? '', new RegExp(`${text}.*exit 1`, 's'))
  assert.is(sh('stat -c %b blank small'), '0\n0')
})

test('a mounted disk is refused, and accepted after it is unmounted', async () => {
  const loop = sh('truncate -s 2G backing; mke2fs -q -t ext2 backing 8M; mkdir mounted; losetup --find --show backing')
  try {
    const install = `${FLOTILLA} os install os.img ${loop} --yes`
    assert.match(
      await attempt(`unshare --mount sh -ec 'mount ${loop} mounted; ${install}'`),
      `${loop} is mounted at ${join(directory, 'mounted')}`,
    )
    assert.match(await attempt(`${FLOTILLA} os install os.img backing --yes`), `it backs ${loop}`)
    assert.match(await attempt(install), /exit 0$/)
    assert.match(sh(`sfdisk --dump ${loop}`), 'flotilla-data')
  } finally {
    sh(`partx --delete ${loop} || true; losetup --detach ${loop}`)
  }
})

test.run()
