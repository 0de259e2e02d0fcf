import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readRepositoryFlags } from '../../../../../bin/cli/volumes/credentials.ts'
import { checkRepository, prepareInvocation } from '../../../../../lib/domain/restic/repository.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('credentials of the repository')

async function prepare(lines: string, env = {}) {
  const credentialsFile = join(tempDir(), 's3.env')
  writeFileSync(credentialsFile, `[default]\naws_access_key_id = id\nexport AWS_SECRET_ACCESS_KEY="secret"\n${lines}`)
  const notes: string[] = []
  const flags = { repository: 's3:https://s3.example/b', credentialsFile, resticOption: ['s3.bucket-lookup=dns'] }
  const repository = await readRepositoryFlags(flags, { env, note: (text) => void notes.push(text) })
  assert.ok(repository)
  return { ...(await prepareInvocation(repository, tempDir())), notes }
}

test('a session token, a proxy and extended options reach restic', async () => {
  const { env, options, notes } = await prepare('AWS_SESSION_TOKEN=token==\nhttps_proxy=http://proxy.example:3128')
  assert.equal([env.AWS_SESSION_TOKEN, env.HTTPS_PROXY], ['token==', 'http://proxy.example:3128'])
  assert.equal(options, ['-o', 's3.bucket-lookup=dns'])
  assert.equal(notes, [])
})

test("the shell's proxy, and its token for another access key, are not stored", async () => {
  const { env } = await prepare('', { AWS_SESSION_TOKEN: 'other', HTTPS_PROXY: 'http://laptop.example' })
  assert.equal([env.AWS_SESSION_TOKEN, env.HTTPS_PROXY], [undefined, undefined])
})

test('only the default profile is used, or the one in AWS_PROFILE', async () => {
  const other = '[profile work] # x\naws_access_key_id=w\naws_secret_access_key=s\naws_session_token=t\nregion=eu'
  const { env, notes } = await prepare(other)
  assert.equal([env.AWS_ACCESS_KEY_ID, env.AWS_SESSION_TOKEN], ['id', undefined])
  assert.match(notes.join(), 'using the profile [default]')
  const work = await prepare(other, { AWS_PROFILE: 'work' })
  assert.equal([work.env.AWS_ACCESS_KEY_ID, work.env.AWS_DEFAULT_REGION], ['w', 'eu'])
  assert.match(await prepare(other, { AWS_PROFILE: 'x' }).then(() => 'accepted', String), 'one of default, work')
})

test('a repeated name is reported', async () =>
  assert.match((await prepare('AWS_ACCESS_KEY_ID=other')).notes.join(), 'AWS_ACCESS_KEY_ID again; using line 4'))

test('unknown names are reported without their values', async () => {
  const { notes } = await prepare('AWS_PROFILE=work\nc2VjcmV0cw==\n# comment')
  assert.match(notes.join(), 'ignored AWS_PROFILE, line 5 in')
})

test('options that name a program or another kind of storage are refused', () => {
  for (const options of ['sftp.command=ssh', 's3.region=eu', 'sftp.connections']) {
    const credentials = { 'ssh-privatekey': 'key', known_hosts: 'host', options }
    assert.throws(() => checkRepository({ url: 'sftp:me@nas.example:/fleet', credentials }), /is not supported/)
  }
})

test.run()
