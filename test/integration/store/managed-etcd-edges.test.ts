// extended, deadline: 150 s
/** One server with managed etcd: access control, interrupted joins, a full quota and invalid flags. */
import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type MemberFile, readMemberFile, writeMemberFile } from '../../../api-server/managed-etcd/member.ts'
import { openPki } from '../../../api-server/pki/files.ts'
import { createClusterClient } from '../../../api-server/store/etcd/cluster.ts'
import { ConfigMap } from '../../../crds/index.ts'
import { interruptedJoins } from '../../suites/interrupted-joins.ts'
import {
  crashServers,
  joinServer,
  memberNotes,
  restartFromDataDir,
  startFirst,
} from '../../support/etcd/managed-etcd.ts'
import { runProcess } from '../../support/processes/process.ts'
import { BUNDLE, flotilla, type Product } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const IN = { namespace: 'default' }
/** etcd's minimum is a few pages; this quota fills quickly. */
const SMALL = ['--etcd-quota-bytes', String(2 * 1024 ** 2)]

let first: Product
const test = suiteOf('managed etcd: edge cases', { needs: ['etcd'] })

test.before(async () => {
  first = await startFirst(SMALL)
})

test.after(async () => {
  await first?.stop()
})

const CREDENTIALS = '/flotilla.dev/control-plane/credentials'

test('etcd accepts only server certificates, not others from the same CA', async () => {
  const pki = await openPki(first.dataDir)
  const machine = await pki.issueClient({ commonName: 'machine:m1', organizations: ['flotilla:machines'] })
  const served = await pki.issueClient({ commonName: 'machine:m2', dnsNames: ['machine-m2', '127.0.0.1'] })
  const own = await pki.storedClient('etcd-client', {
    commonName: 'flotilla:etcd-client',
    dnsNames: ['client.etcd.flotilla'],
  })
  const { clientUrl } = memberNotes(first.dataDir)
  const requestedAs = async ({ certificate, key }: { certificate: string; key: string }) => {
    const pem = (text: string) => Buffer.from(text)
    const cluster = createClusterClient([clientUrl], {
      ca: pem(pki.caCertificate),
      certificate: pem(certificate),
      key: pem(key),
    })
    return cluster.state(clientUrl, 2_000)
  }
  assert.ok((await requestedAs(own)).leader)
  for (const stranger of [machine, served])
    assert.instance(await requestedAs(stranger).catch((error: unknown) => error), Error)
})

test('only administrators get the CA key, and it is never logged', async () => {
  const pki = await openPki(first.dataDir)
  const stranger = await pki.issueClient({ commonName: 'flotilla:controllers' })
  const url = `${first.endpoints.api}${CREDENTIALS}`
  const curl = (...args: string[]) =>
    runProcess(['curl', '-s', '--cacert', join(first.dataDir, 'pki/ca.crt'), ...args, url])
  const directory = tempDir()
  writeFileSync(join(directory, 'crt'), stranger.certificate)
  writeFileSync(join(directory, 'key'), stranger.key)
  const pair = (dir: string, crt: string, key: string) => ['--cert', join(dir, crt), '--key', join(dir, key)]
  const admin = pair(join(first.dataDir, 'pki'), 'admin.crt', 'admin.key')
  assert.is(JSON.parse((await curl()).stdout).code, 401)
  assert.is(JSON.parse((await curl(...pair(directory, 'crt', 'key'))).stdout).code, 403)
  const impersonating = ['-H', 'Impersonate-User: x', '-H', 'Impersonate-Group: system:masters']
  assert.is(JSON.parse((await curl(...admin, ...impersonating)).stdout).code, 403)
  assert.is(JSON.parse((await curl(...admin, '-X', 'POST')).stdout).code, 405)
  const { caKey, endpoints } = JSON.parse((await curl(...admin)).stdout)
  assert.is(caKey, readFileSync(join(first.dataDir, 'pki/ca.key'), 'utf8'))
  assert.equal(endpoints, [memberNotes(first.dataDir).clientUrl])
  const output = first.process.lines.join('\n') + readFileSync(join(first.dataDir, 'audit.log'), 'utf8')
  assert.match(output, /sending the CA key to a client/)
  assert.not.match(output, /PRIVATE KEY/)
})

const MISTAKES: Readonly<Record<string, readonly [args: readonly string[], expected: RegExp]>> = {
  'no etcd is named': [[], /no etcd is configured: use --etcd-endpoints .*--cluster-init .*--join/],
  'both --cluster-init and --join': [
    ['--cluster-init', '--join', 'x'],
    /--cluster-init and --join are mutually exclusive/,
  ],
  'no such etcd': [['--cluster-init', '--etcd-binary', '/nowhere/etcd'], /\/nowhere\/etcd not found: install/],
  'no such kubeconfig': [['--join', '/nowhere/config'], /there is no kubeconfig at \/nowhere\/config/],
  'both managed and external etcd': [
    ['--cluster-init', '--etcd-endpoints', 'http://127.0.0.1:1'],
    /cannot be combined with --etcd-endpoints/,
  ],
  'no number': [['--cluster-init', '--etcd-quota-bytes', '8G'], /8G is not a number of bytes/],
}

test('invalid flags are rejected with a one-line error', async () => {
  const requests = Object.entries(MISTAKES).map(async ([what, [args, expected]]) => {
    const common = ['server', '--store', 'etcd', '--data-dir', tempDir(), '--listen', '127.0.0.1:0']
    const { code, stderr } = await runProcess([process.execPath, BUNDLE, ...common, ...args], { timeoutMs: 20_000 })
    assert.is(code, 1, what)
    assert.match(stderr, expected, what)
  })
  await Promise.all(requests)
})

const FAKES: Readonly<Record<string, readonly [script: string, expected: RegExp]>> = {
  'an old one': ['echo "etcd Version: 3.3.25"', /is etcd 3\.3\.25, which is too old: install 3\.4 or newer/],
  'another program': ['echo "unknown option" >&2; exit 2', /is not etcd .*unknown option.*--etcd-binary/],
  'one that cannot run': [
    '[ "$1" = --version ] && { echo "etcd Version: 3.5.9"; exit; }; echo "flag provided but not defined: -x" >&2; echo Usage >&2; exit 2',
    /exits immediately after starting \(exited with 2\); last output: flag provided but not defined: -x/,
  ],
}

test('an etcd that cannot start is reported with its last output', async () => {
  const requests = Object.entries(FAKES).map(async ([what, [script, expected]]) => {
    const binary = join(tempDir(), 'etcd')
    writeFileSync(binary, `#!/bin/sh\n${script}\n`)
    chmodSync(binary, 0o755)
    const args = ['server', '--store', 'etcd', '--cluster-init', '--data-dir', tempDir(), '--listen', '127.0.0.1:0']
    const argv = [process.execPath, BUNDLE, ...args, '--etcd-binary', binary]
    const { code, stderr } = await runProcess(argv, { timeoutMs: 60_000 })
    assert.is(code, 1, what)
    assert.match(stderr, expected, what)
  })
  await Promise.all(requests)
})

test('a data directory of another installation or of a running server is rejected', async () => {
  const other = tempDir()
  await openPki(other)
  const args = ['server', '--store', 'etcd', '--listen', '127.0.0.1:0']
  const run = (dataDir: string, ...more: string[]) =>
    runProcess([process.execPath, BUNDLE, ...args, '--data-dir', dataDir, ...more], { timeoutMs: 20_000 })
  const [foreign, twice] = await Promise.all([run(other, '--join', first.kubeconfig), run(first.dataDir)])
  assert.match(foreign.stderr, /belongs to another installation/)
  assert.match(twice.stderr, /another flotilla server \(pid \d+\) runs on this data directory/)
})

test('a server that may have joined cannot start a new cluster', async () => {
  const half: MemberFile = {
    name: 'half',
    phase: 'joining',
    clientListen: '127.0.0.1:23790',
    peerListen: '127.0.0.1:23800',
    clientUrl: 'https://127.0.0.1:23790',
    peerUrl: 'https://127.0.0.1:23800',
    endpoints: [],
  }
  const dataDir = tempDir()
  await writeMemberFile(dataDir, half)
  const args = ['server', '--store', 'etcd', '--listen', '127.0.0.1:0', '--data-dir', dataDir, '--cluster-init']
  const { stderr } = await runProcess([process.execPath, BUNDLE, ...args], { timeoutMs: 20_000 })
  assert.match(stderr, /this server has not finished joining: start it with --join KUBECONFIG again/)
})

/** Leaves a second server as if it was killed just after its promotion, so that the first has no quorum. */
async function interruptAfterPromotion(only: Product, dataDir: string): Promise<MemberFile> {
  await crashServers([await joinServer(only.kubeconfig, { dataDir })])
  const promoted = await readMemberFile(dataDir)
  assert.ok(promoted)
  await writeMemberFile(dataDir, { ...promoted, phase: 'joining' })
  return promoted
}

async function assertMoved(server: Product, previous: MemberFile): Promise<void> {
  await server.admin.create(ConfigMap, { metadata: { name: 'resumed' } }, IN)
  const { stdout } = await flotilla(['cluster', 'members', '-o', 'json'], server)
  const members: { name: string; peerUrls: string[] }[] = JSON.parse(stdout)
  const { peerUrl } = memberNotes(server.dataDir)
  assert.is.not(peerUrl, previous.peerUrl)
  assert.is(members.length, 2)
  assert.equal(members.find(({ name }) => name === previous.name)?.peerUrls, [peerUrl])
}

test('a second server that already votes resumes its join at another address', async () => {
  await using only = await startFirst()
  const dataDir = tempDir()
  const promoted = await interruptAfterPromotion(only, dataDir)
  await using resumed = await joinServer(only.kubeconfig, { dataDir })
  await assertMoved(resumed, promoted)
})

test('a second server that already votes resumes its join after the first has restarted too', async () => {
  await using only = await startFirst()
  const dataDir = tempDir()
  const promoted = await interruptAfterPromotion(only, dataDir)
  await crashServers([only])
  const restarting = restartFromDataDir(only.dataDir)
  await using resumed = await joinServer(only.kubeconfig, { dataDir })
  await using _restarted = await restarting
  await assertMoved(resumed, promoted)
})

test('a full etcd rejects writes with the next step, and recovers after deletes and defragmentation', async () => {
  const data = { text: 'x'.repeat(200_000) }
  let refusal: unknown
  for (let i = 0; refusal === undefined && i < 50; i++)
    await first.admin.create(ConfigMap, { metadata: { name: `big-${i}` }, data }, IN).catch((error: unknown) => {
      refusal = error
    })
  assert.match(String(refusal), /out of space/)
  await first.admin.get(ConfigMap, 'big-0', IN)
  const status = () => flotilla(['cluster', 'status'], first)
  const { code, stdout } = await status()
  assert.is(code, 1)
  assert.match(stdout, /SpaceLeft +False .*raise --etcd-quota-bytes/)
  const { items } = await first.admin.list(ConfigMap, IN)
  for (const { metadata } of items.filter(({ metadata }) => metadata.name.startsWith('big-')))
    await first.admin.delete(ConfigMap, metadata.name, IN)
  const defragmented = await flotilla(['cluster', 'defrag'], first)
  assert.match(
    defragmented.stdout,
    /: \d+\.\d MiB before, 0\.\d MiB now\nwrites are still rejected: run "flotilla etcd disarm"/,
  )
  assert.match((await flotilla(['cluster', 'disarm'], first)).stdout, /etcd accepts writes again/)
  await first.admin.create(ConfigMap, { metadata: { name: 'after' }, data }, IN)
  assert.is((await status()).code, 0)
})

test('a server killed during a join completes it after a restart', async () => {
  await interruptedJoins(first, { kills: 2, seed: 7 })
})

test.run()
