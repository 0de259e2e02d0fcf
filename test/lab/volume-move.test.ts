// deadline: 240 s
/** `flotilla volume move` and `drain --move-volumes`, with rsync between real machines. */
import * as assert from 'uvu/assert'
import { Pod } from '../../crds/index.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../support/lab/claim-workloads.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('moving volumes', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'rsync', 'attr'] })
const IN_DEFAULT = { namespace: 'default' }
const STAGING = '/var/lib/flotilla/agent/volumes/.transfers'
let fleet: LabFleet
let workloads: ReturnType<typeof claimWorkloads>

test.before(async () => {
  fleet = await startLabFleet(2)
  workloads = claimWorkloads(fleet.product.admin)
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

const run = (command: string) => flotilla(command.split(' '), { ...fleet.product, timeoutMs: 90_000 })
const otherThan = (machine: string) => (machine === 'm1' ? 'm2' : 'm1')

const FILL = `set -e; mkdir -p sub/empty; head -c 3M /dev/urandom >sub/random; ln sub/random link; truncate -s 50M sparse
echo x >"$(printf 'new\\nline')"; ln -s /etc/passwd outside; ln -s /etc directory; mkfifo fifo
setfattr -n user.note -v kept . sub/random; chown 70:71 . sub/random; chmod 2750 .; chmod 4755 sub/random`
const DESCRIBE = `find . ! -name stopped -printf '%p %y %U:%G %m %n %l\\n' | sort; md5sum sub/random sparse; getfattr -d . sub/random`
/** Changes a file on shutdown without changing its size or time, which only a checksum detects. */
const ON_STOP = `trap 'cd /files; touch -r stopped /tmp-time; echo 1 >stopped; touch -r /tmp-time stopped; exit' TERM`

test('a move keeps every attribute, survives a full target disk, and recreates a pod without a controller', async () => {
  await workloads.createClaim('files', '1Mi')
  const script = `export PATH=/usr/bin; ${ON_STOP}; [ -e /files/stopped ] || echo 0 >/files/stopped; sleep 10000 & wait`
  await fleet.product.admin.create(
    Pod,
    { metadata: { name: 'bare' }, spec: buildClaimPod(script, ['files']) },
    IN_DEFAULT,
  )
  const pod = await workloads.readyPod('bare')
  const source = await workloads.locate('files')
  const target = otherThan(source.machine)
  const before = await fleet.on(source.machine, `(cd ${source.path}; ${FILL}; ${DESCRIBE})`)
  assert.match((await run('volume move pvc/files --to m9')).stderr, 'machine m9 does not exist')

  await fleet.on(target, `mkdir -p ${STAGING}; mount -t tmpfs -o size=1m tmpfs ${STAGING}`)
  const full = await run(`volume move pvc/files --to ${target}`)
  assert.equal([full.code, /was not moved: m\d: the disk is full/.test(full.stderr)], [1, true], full.stderr)
  assert.is((await workloads.readyPod('bare')).metadata.uid, pod.metadata.uid)
  await until(async () => (await fleet.on(target, `ls -A ${STAGING}`)) === '', { what: 'the partial copy is removed' })
  await fleet.on(target, `umount ${STAGING}`)

  const moved = await run(`volume move pvc/files --to ${target}`)
  assert.is(moved.code, 0, moved.stderr)
  await workloads.readyPod('bare', target)
  const { path } = await workloads.locate('files')
  assert.is(await fleet.on(target, `(cd ${path}; ${DESCRIBE})`), before)
  assert.is(await fleet.on(target, `cat ${path}/stopped`), '1')
  assert.ok(Number(await fleet.on(target, `stat -c %b ${path}/sparse`)) < 100, 'holes stay holes')
  assert.is(await fleet.on(source.machine, `(cd ${source.path}; ${DESCRIBE})`), before, 'the source is kept')
  assert.is((await run('volume discard pvc/files')).code, 0)
  const isDeleted = async () => (await fleet.on(source.machine, `test -e ${source.path} || echo deleted`)) === 'deleted'
  await until(isDeleted, { what: 'the source is deleted' })
  const isReported = async () =>
    /files.* uses 3\S* MiB, more than its request of 1Mi/.test((await run('status')).stdout)
  await until(isReported, { what: 'status reports the size', timeoutMs: 30_000 })
  await fleet.kubectl('delete', 'pod/bare', 'pvc/files')
})

test('drain --move-volumes moves the claims of a pod together', async () => {
  await Promise.all(['data', 'logs'].map((name) => workloads.createClaim(name)))
  await workloads.createSet(
    'app',
    buildClaimPod(`echo started | /usr/bin/tee -a /data/f /logs/f; ${IDLE}`, ['data', 'logs']),
  )
  const source = (await workloads.readyPod('app-0')).spec.nodeName ?? ''
  const target = otherThan(source)

  const drained = await run(`drain ${source} --move-volumes`)
  assert.equal([drained.code, drained.stderr.includes('only copy')], [0, false], drained.stderr)
  await workloads.readyPod('app-0', target)
  for (const claim of ['data', 'logs']) {
    const { path } = await workloads.locate(claim)
    await until(async () => (await fleet.on(target, `cat ${path}/f`)) === 'started\nstarted', {
      what: `${claim} is used`,
    })
  }
  assert.match(
    (await run(`machine remove ${target} --move-volumes`)).stderr,
    `${source} is unsuitable for pod app-0: cordoned`,
  )
  await run(`uncordon ${source} ${target}`)
})

test.run()
