// deadline: 240 s
/** Copies volumes with real rsync, without an API server. FLOTILLA_TEST_SEEDS sets the number of random trees. */
import { once } from 'node:events'
import { mkdirSync, statSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer, get } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type Duplex, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import {
  MOVE_SOURCE_PATH,
  type SourceContent,
  type SourceRequest,
  sourceQuery,
} from '../../../lib/domain/agent-api/move-source.ts'
import type { ObservedUnit } from '../../../lib/domain/agent-api/observed-unit.ts'
import { runOrThrow, toolEnv } from '../../../lib/os/command.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { buildManifest } from '../../../node-agent/volume-transfers/copy/build-manifest.ts'
import { decodeListing } from '../../../node-agent/volume-transfers/copy/listing.ts'
import { serveMoveSource } from '../../../node-agent/volume-transfers/copy/source.ts'
import { copyVolume } from '../../../node-agent/volume-transfers/move.ts'
import { withSpaceReserve } from '../../../node-agent/volume-transfers/root-disk.ts'
import { fillStaging } from '../../../node-agent/volume-transfers/staging.ts'
import type { Work } from '../../../node-agent/volume-transfers/work.ts'
import { changeTree, describeTree } from '../../support/backups/changing-tree.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('copying a volume', { needs: ['root', 'rsync', 'attr'] })
const SEEDS = Number(process.env.FLOTILLA_TEST_SEEDS ?? 3)
const VOLUME = 'pvc-copy-test'
const RSYNC = { content: 'rsync' } as const
const SYSTEM_PATH = toolEnv.PATH
/** The ACL u::rw,u:70:r,g::-,m::r,o::- as the kernel stores it. */
const ACL = '0x0200000001000600ffffffff020004004600000004000000ffffffff10000400ffffffff20000000ffffffff'

const sh = (cwd: string, script: string) => runOrThrow('sh', ['-ec', script], { cwd, timeoutMs: 60_000 })
const failure = (attempt: Promise<unknown>) => attempt.then(() => 'it succeeded', errorMessage)

/** Replaces rsync with a wrapper that runs `damage` in the target after each copy. */
function wrapRsync(target: string, damage: string): void {
  const rsync = commandPath('rsync')
  const script = `#!/bin/sh\n[ $1 = --server ] && exec ${rsync} "$@"\n${rsync} "$@" && cd ${target} || exit\n${damage}`
  const directory = tempDir()
  writeFileSync(join(directory, 'rsync'), script, { mode: 0o755 })
  toolEnv.PATH = `${directory}:${SYSTEM_PATH}`
}

async function startMove(damage = '') {
  const dataDir = tempDir()
  const source = join(dataDir, 'agent/volumes', VOLUME)
  const target = join(tempDir(), 'data')
  mkdirSync(source, { recursive: true })
  wrapRsync(target, damage)

  const driver = { observe: async () => new Map([['db.service', { activeState: 'active' } as ObservedUnit]]) }
  const server = createServer().on('upgrade', (request, socket) => {
    socket.on('error', () => socket.destroy())
    void serveMoveSource(request, socket, { dataDir, driver })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${MOVE_SOURCE_PATH}`
  const open = (request: SourceRequest) =>
    new Promise<Duplex>((resolve, reject) => {
      get(`${url}?${sourceQuery(request)}`, { headers: { connection: 'Upgrade', upgrade: 'rsync' } })
        .once('error', reject)
        .once('response', async (response) => reject(new Error(await text(response))))
        .once('upgrade', (_, socket, head) => {
          socket.unshift(head)
          resolve(socket)
        })
    })
  const buildWork = (isFinal: boolean): Work => {
    const upgrade = (_kind: unknown, _name: string, { query }: { query: SourceContent }) =>
      open({ read: query, source: { volume: VOLUME }, isFinal })
    const transfer = { metadata: { name: 'move' }, spec: { claimName: 'data' } }
    const { signal } = new AbortController()
    const work = { client: { upgrade }, transfer, log: console, onProgress: () => {}, signal }
    return work as unknown as Work
  }
  return {
    source,
    target,
    open,
    livePass: () => copyVolume(target, false, buildWork(false)),
    finalPass: () => copyVolume(target, true, buildWork(true)),
    stage: (dataDir: string) => fillStaging({ ...buildWork(false), dataDir, machineName: 'm2' }),
    assertIdentical: async () => assert.fixture(await describeTree(target), await describeTree(source)),
    [Symbol.dispose]: () => void server.close(),
  }
}

for (let seed = 1; seed <= SEEDS; seed++)
  test(`a tree that changes during the move arrives identical (seed ${seed})`, async () => {
    using move = await startMove()
    let step = seed * 1_000_000
    changeTree(move.source, step, 100)
    const writer = setInterval(() => changeTree(move.source, ++step, 1), 10)
    await move.livePass().finally(() => clearInterval(writer))
    changeTree(move.source, -seed, 40)
    await move.finalPass()
    await move.assertIdentical()
  })

test('a move from a second disk warns only if it arrives on the root disk', async () => {
  using move = await startMove()
  toolEnv.PATH = SYSTEM_PATH
  const disk = join(move.source, '..')
  await sh('/', `mount -t tmpfs tmpfs ${disk}; mkdir ${move.source}`)
  // The temporary directory may be on another file system.
  const onRootDisk = await mkdtemp('/var/lib/flotilla-test-')
  try {
    assert.match((await move.stage(onRootDisk)).note ?? '', /from the disk at .*volumes .* to the root disk of m2/)
    assert.is((await move.stage(join(disk, 'target'))).note, undefined)
  } finally {
    await sh('/', `umount -l ${disk}`)
    await rm(onRootDisk, { recursive: true })
  }
})

test('a copy is stopped when it takes the reserved space', async () => {
  const disk = tempDir()
  await sh('/', `mount -t tmpfs -o size=10m tmpfs ${disk}`)
  const write = async (signal: AbortSignal): Promise<void> => {
    await runOrThrow('sh', ['-c', 'head -c 9M /dev/zero >file; exec sleep 60'], { cwd: disk, signal })
  }
  const outcome = await failure(withSpaceReserve(disk, new AbortController().signal, write))
  await sh('/', `umount -l ${disk}`)
  assert.match(outcome, 'would fill the root disk')
})

test('a large file is updated in place, also if its end becomes zeros and its time stays', async () => {
  using move = await startMove()
  const name = 'sub/#d\\b *[1]'
  const zeroEnd = (kibibytes: number) =>
    `dd if=/dev/zero of='${name}' bs=1K seek=${10_240 - kibibytes} count=${kibibytes} conv=notrunc`
  await sh(move.source, `mkdir sub; head -c 10M /dev/urandom >'${name}'`)
  await move.livePass()
  const { birthtimeMs, ino } = statSync(join(move.target, name))
  await sh(move.source, zeroEnd(1))
  await move.livePass()
  await move.assertIdentical()
  await sh(move.source, `touch -r '${name}' time; ${zeroEnd(9)}; touch -r time '${name}'`)
  await move.finalPass()
  await move.assertIdentical()
  const after = statSync(join(move.target, name))
  assert.equal([after.birthtimeMs, after.ino], [birthtimeMs, ino])
})

test('hard links and holes take no room in any pass, and attributes are kept', async () => {
  using move = await startMove()
  const usedMiB = async () => Number.parseInt(await sh(move.target, 'du -sm'), 10)
  await sh(move.source, 'head -c 9M /dev/urandom >grows; head -c 2M grows >a; ln a b; ln a c; truncate -s 20M hole')
  await move.livePass()
  assert.is(await usedMiB(), 12)
  await sh(move.source, 'truncate -s 20M grows; mkfifo fifo; touch -d 1960-01-01T00:00:00.5 old; touch -d @0 epoch')
  await sh(move.source, `setfattr -n user.note -v 1 . a; setfattr -n system.posix_acl_access -v ${ACL} hole`)
  await move.finalPass()
  await move.assertIdentical()
  assert.is(await usedMiB(), 12)
  const dump = 'getfattr -d -m - . a hole'
  assert.is(await sh(move.target, dump), await sh(move.source, dump))
})

test('directories that become hard links arrive, although the first attempt of rsync 3.5 fails', async () => {
  using move = await startMove()
  await sh(move.source, 'touch 0; mkdir $(seq 1100)')
  await move.livePass()
  await sh(move.source, 'for name in $(seq 30); do rmdir $name; ln 0 $name; done')
  await move.finalPass()
  await move.assertIdentical()
})

const DAMAGE = {
  '"./a" has different content': 'echo 1000 >a',
  '"./a" has a different type or mode': 'chmod 777 a',
  '"./a" has a different owner': 'chown 5 a',
  '"./b" has different hard links': 'rm b; cp -a a b',
  '"./link" has a different target': 'ln -sf b link',
  '"./link" has a different modification time': 'touch -h link',
  '"./é\\n" has different ACLs or extended attributes': 'setfattr -n user.note -v 2 é*',
  '"./é\\n" is missing': 'rm é*',
  '"./c" is not in the source': 'touch c',
}

for (const [expected, damage] of Object.entries(DAMAGE))
  test(`a faulty rsync that reports success is caught: ${expected}`, async () => {
    const resetTimes = 'touch -d @1700000000 . a'
    using move = await startMove(`${damage}; ${resetTimes}`)
    await sh(move.source, `echo 0768 >a; ln a b; ln -s a link; touch 'é\n'; ${resetTimes}`)
    assert.match(await failure(move.finalPass()), `the copy differs from the source: ${expected}`)
  })

test('a tree that cannot be read, or a truncated list, is an error and not a shorter manifest', async () => {
  const { signal } = new AbortController()
  const manifest = buildManifest(join(tempDir(), 'absent'), { hashKey: '0'.repeat(32) }, signal)
  assert.match(await failure(Readable.from(manifest).toArray()), 'ENOENT')
  const truncated = decodeListing(Readable.from([Buffer.from('{"item":1}\n')]))
  assert.match(await failure(Readable.from(truncated).toArray()), 'the file list is incomplete')
})

test('a file system inside the volume is refused in the first pass', async () => {
  using move = await startMove()
  await sh(move.source, 'mkdir disk; mount -t tmpfs tmpfs disk')
  const message = await failure(move.open({ read: RSYNC, source: { volume: VOLUME }, isFinal: false }))
  await sh(move.source, 'umount disk')
  assert.match(message, `a file system is mounted at ${move.source}/disk`)
})

test('the final pass is refused while the volume is mounted or the unit runs', async () => {
  using move = await startMove()
  const mountPoint = tempDir()
  await sh(move.source, `mount --bind . ${mountPoint}`)
  const message = await failure(move.open({ read: RSYNC, source: { volume: VOLUME }, isFinal: true }))
  await sh(move.source, `umount ${mountPoint}`)
  assert.match(message, 'a process still has volume pvc-copy-test mounted')
  const source = { stateDirectory: 'flotilla-copy-test', unitNames: ['db.service'] }
  const opening = move.open({ read: RSYNC, source, isFinal: true })
  assert.match(await failure(opening), 'unit db.service is still running')
})

test.run()
