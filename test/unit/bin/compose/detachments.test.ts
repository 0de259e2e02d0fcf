import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Attachment } from '../../../../bin/compose/data/attachments.ts'
import { describeDetachment, findDetachments } from '../../../../bin/compose/data/detachments.ts'

const test = suite('changes that detach a Compose service from its data')

const DATA: Attachment = { target: '/data', type: 'claim', store: 'data', path: '/', isReadOnly: false }
const EMPTY: Attachment = { ...DATA, store: 'unbound' }
const MOVED: Attachment = { ...DATA, target: '/var/data' }
const HOST: Attachment = { ...DATA, type: 'host', store: 'm1', path: '/srv/db' }
const UPLOAD: Attachment = { ...DATA, type: 'upload', store: '', isReadOnly: true }
const README: Attachment = { ...UPLOAD, isPlaceholder: true }

type Case = readonly [name: string, before: Attachment[], after: Attachment[], newName?: string]

function describeRefusal([, before, after, newName = 'db']: Case, isRollback = false): string {
  const comparison = {
    isRollback,
    deployed: new Map([['db', before]]),
    planned: new Map([[newName, after]]),
    declaredServices: new Set([newName]),
    programs: new Map(Object.entries({ db: 'postgres', postgres: 'postgres', s3: 'minio' })),
    claims: new Map(['data', 'dir-absent'].map((name) => [name, { isBound: true }])),
    vacantPaths: new Map([['dir-absent', './absent']]),
  }
  return findDetachments(comparison)
    .map((each) => describeDetachment(each, comparison))
    .join()
}

const REFUSED: readonly Case[] = [
  ['a renamed volume', [DATA], [EMPTY]],
  ['a removed mount', [DATA], []],
  ['another target and another volume', [DATA], [{ ...MOVED, store: 'unbound' }]],
  ['another target and another subpath', [DATA], [{ ...MOVED, path: '/db' }]],
  ['another target with a new volume inside', [DATA], [MOVED, { ...EMPTY, target: '/var/data/wal' }]],
  ['a target that moves into another volume', [HOST, MOVED], [HOST, { ...DATA, target: '/data/db' }]],
  ['replacing one of two mounts of a volume', [DATA, MOVED], [EMPTY, MOVED]],
  ['another subpath', [DATA], [{ ...DATA, path: '/db' }]],
  ['a new volume inside the old one', [DATA], [DATA, { ...EMPTY, target: '/data/wal' }]],
  ['a path in place of a volume', [DATA], [HOST]],
  ['a volume in place of a path', [HOST], [EMPTY]],
  ['another path', [HOST], [{ ...HOST, path: '/srv/other' }]],
  ['another machine', [HOST], [{ ...HOST, store: 'm2' }]],
  ['an empty volume in place of uploads', [UPLOAD], [EMPTY]],
  ['the earlier claim of a missing directory', [UPLOAD], [{ ...DATA, store: 'dir-absent' }]],
  ['a README in place of uploads', [UPLOAD], [README]],
  ['a README in place of a read-only volume', [{ ...DATA, isReadOnly: true }], [README]],
  ['a renamed build with another volume', [DATA], [EMPTY], 'built'],
  ['a renamed service with another volume', [DATA], [EMPTY], 'postgres'],
]

const ACCEPTED: readonly Case[] = [
  ['another target', [DATA], [MOVED]],
  ['another target for a path', [HOST], [{ ...HOST, target: '/var/data' }]],
  ['a target below the previous one', [DATA], [{ ...DATA, target: '/data/db' }]],
  ['a target above the previous one', [MOVED], [{ ...DATA, target: '/var' }]],
  [
    'moving nested mounts together',
    [DATA, { ...HOST, target: '/data/a' }],
    [MOVED, { ...HOST, target: '/var/data/a' }],
  ],
  ['an additional volume', [DATA], [DATA, { ...EMPTY, target: '/logs' }]],
  ['a file inside a volume', [DATA], [DATA, { ...UPLOAD, target: '/data/db.conf' }]],
  ['the parent of both path and target', [{ ...HOST, target: '/data/db' }], [{ ...HOST, path: '/srv' }]],
  ['leaving a volume that never held data', [EMPTY], []],
  ['a removed read-only mount', [{ ...DATA, isReadOnly: true }], []],
  ['a removed socket', [{ ...HOST, path: '/var/run/app.sock' }], []],
  ['an imported directory', [UPLOAD], [DATA]],
  ['a renamed service with the same volume', [DATA], [DATA], 'postgres'],
  ['a directory that always had only a README', [README], [README]],
  ['a volume in place of a README', [README], [EMPTY]],
  ['another program with a volume at the same path', [DATA], [EMPTY], 's3'],
  ['an unrelated new service', [DATA], [{ ...EMPTY, target: '/cache' }], 'cache'],
]

for (const each of REFUSED) test(`${each[0]} is refused`, () => assert.ok(describeRefusal(each)))
for (const each of ACCEPTED) test(`${each[0]} is accepted`, () => assert.not(describeRefusal(each)))

test('a remedy never mounts a whole volume in place of one of its directories', () => {
  const nested = describeRefusal(['', [DATA], [DATA, { ...EMPTY, target: '/data/wal' }]])
  assert.match(nested, 'would hide any files below wal in pvc/data; to keep them, leave out that mount')
  assert.match(describeRefusal(['', [{ ...DATA, path: '/db' }], [EMPTY]]), '"name: data" and "subpath: db" at /data')
})

test('a refused rollback does not suggest editing its mounts', () => {
  for (const after of [[], [DATA, { ...EMPTY, target: '/data/wal' }]])
    assert.match(describeRefusal(['', [DATA], after], true), /; to keep the data in use, apply the earlier files with/)
})

test.run()
