// deadline: 400 s
/** The restic on the PATH against S3, SFTP and REST servers that work and fail. Run it with each supported version. */
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Repository } from '../../../lib/domain/restic/repository.ts'
import { restoreSnapshot } from '../../../lib/domain/restic/restore.ts'
import { type ResticError, restic } from '../../../lib/domain/restic/run.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import { backUpDirectory, JOB_SOURCE as source } from '../../support/backups/backup-job.ts'
import { type Storage, startRestServer, startS3, untilListening } from '../../support/backups/backup-repository.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('backup repositories', { needs: ['root', 'restic', 'rclone', 'seaweedfs', 'sshd', 'attr'] })
const { signal } = new AbortController()

const repositoryAt = ({ url, env }: Pick<Storage, 'url' | 'env'>, changes = {}): Repository => ({
  url,
  credentials: { RESTIC_PASSWORD: 'the-password', ...env, ...changes },
})

function volumeWith(bytes: number): string {
  const directory = tempDir()
  writeFileSync(join(directory, 'new\nline'), randomBytes(bytes))
  return directory
}

/** Expects the failure within a minute, and without any credential in its message. */
async function assertFails(reason: string, repository: Repository, work: (repository: Repository) => Promise<unknown>) {
  const error = (await withDeadline(signal, 60_000, () => work(repository)).catch(
    (thrown: unknown) => thrown,
  )) as ResticError
  console.log(`${reason}: ${error?.message}`)
  assert.is(error?.reason, reason, error?.message)
  assertNoCredential(error.message, repository)
}

function assertNoCredential(text: string, { credentials }: Repository): void {
  for (const [name, value = ''] of Object.entries(credentials))
    if (!name.endsWith('USERNAME'))
      assert.not.ok(text.includes(value) || text.includes(encodeURIComponent(value)), name)
}

const open = (repository: Repository) => restic(repository, ['cat', 'config'], { signal })

async function assertRoundTrip(repository: Repository): Promise<void> {
  await assertFails('Missing', repository, open)
  await restic(repository, ['init'], { signal })
  const directory = volumeWith(1_000)
  const sh = (script: string, cwd = directory) => execFileSync('bash', ['-ec', script], { cwd, encoding: 'utf8' })
  sh('ln new* hard; ln -s /etc outside; setfattr -n user.note -v kept . hard; chown -h 70:71 . *; chmod 2750 .')
  const describe = `find . -printf '%p %y %U:%G %m %n %l\\n' | sort; md5sum new*; getfattr -d . hard`
  const { snapshotID = '' } = await backUpDirectory(repository, directory)
  const [entry] = await restoreSnapshot(repository, { snapshotID, source, staging: tempDir(), signal })
  assert.is(sh(describe, entry?.restored ?? '/nonexistent'), sh(describe))
  const onOpen = async (pid: number) => assertNoCredential(readFileSync(`/proc/${pid}/cmdline`, 'utf8'), repository)
  await restic(repository, ['backup', directory], { signal, onOpen })
  await restic(repository, ['check', '--read-data-subset=5%'], { signal })
  await assertFails(
    'WrongKey',
    repositoryAt({ url: repository.url, env: repository.credentials as never }, { RESTIC_PASSWORD: 'another-one' }),
    open,
  )
}

test('S3 works, and reports wrong credentials and a server that is down', async () => {
  await using storage = await startS3()
  await assertRoundTrip(repositoryAt(storage))
  await assertFails('Denied', repositoryAt(storage, { AWS_SECRET_ACCESS_KEY: 'a-wrong-secret' }), open)
  await storage.process.crash()
  await assertFails('Unreachable', repositoryAt(storage), open)
})

test('SFTP works, and reports a wrong key and an unknown host', async () => {
  const [directory, [port = 0]] = [tempDir(), await freePorts(1)]
  const read = (name: string) => readFileSync(join(directory, name), 'utf8')
  for (const name of ['host', 'user'])
    await runProcess(['ssh-keygen', '-qt', 'ed25519', '-N', '', '-f', join(directory, name)])
  mkdirSync('/run/sshd', { recursive: true })
  const settings = [
    `ListenAddress=127.0.0.1:${port}`,
    `AuthorizedKeysFile=${directory}/user.pub`,
    'StrictModes=no',
    'PidFile=none',
    'Subsystem=sftp internal-sftp',
  ]
  const argv = [
    commandPath('sshd') ?? '',
    '-De',
    '-f',
    '/dev/null',
    '-h',
    join(directory, 'host'),
    ...settings.flatMap((one) => ['-o', one]),
  ]
  await using _sshd = await startProcess(argv)
  await untilListening('127.0.0.1', port)
  const env = { 'ssh-privatekey': read('user'), known_hosts: `[127.0.0.1]:${port} ${read('host.pub')}` }
  const storage = { url: `sftp://root@127.0.0.1:${port}/${directory}/repository`, env }
  await assertRoundTrip(repositoryAt(storage))
  await assertFails('SshFailed', repositoryAt(storage, { 'ssh-privatekey': read('host') }), open)
  await assertFails('SshFailed', repositoryAt(storage, { known_hosts: `other ${read('user.pub')}` }), open)
})

test('a full repository and a full target disk fail, and a retry works', async () => {
  await using disk = await smallTmpfs(16)
  await using storage = await startRestServer('127.0.0.1', disk.directory)
  const [repository, directory] = [repositoryAt(storage), volumeWith(4_000_000)]
  await assertRoundTrip(repository)
  disk.fill()
  await assertFails('Unwritable', repository, () => backUpDirectory(repository, directory))
  disk.free()
  const { snapshotID = '' } = await backUpDirectory(repository, directory)
  await using target = await smallTmpfs(2)
  const staging = join(target.directory, 'staging')
  await assertFails('Full', repository, () => restoreSnapshot(repository, { snapshotID, source, staging, signal }))
  assert.not.ok(existsSync(staging))
})

test('a stale lock is removed, a held one is reported, and a silent server is given up', async () => {
  await using storage = await startRestServer()
  const repository = repositoryAt(storage)
  await restic(repository, ['init'], { signal })
  const prune = () => restic(repository, ['prune'], { signal })
  const whileLocked = (onOpen: (pid: number) => Promise<void>) =>
    restic(repository, ['backup', tempDir()], { signal, onOpen })
  await whileLocked(async (pid) => void process.kill(pid, 'SIGKILL')).catch(() => {})
  await prune()
  await whileLocked(() => assertFails('Locked', repository, prune))
  process.kill(storage.process.pid, 'SIGSTOP')
  await assertFails('Unreachable', repository, open)
})

test.run()
