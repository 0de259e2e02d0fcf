/** Adds a bundle to a channel. The index is replaced last, so it never names an incomplete file. */
import { createHash, randomUUID } from 'node:crypto'
import { createReadStream, createWriteStream, existsSync } from 'node:fs'
import { chmod, mkdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import {
  type ChannelIndex,
  type ChannelRelease,
  signIndex,
  verifyIndex,
} from '../../../lib/domain/update/channel-index.ts'
import { isOlder } from '../../../lib/domain/update/release.ts'
import { run, userToolEnv } from '../../../lib/os/command.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { installAdvice } from '../../../lib/os/install-advice.ts'
import { readCertificate, readPair } from '../../../lib/pki/certificates.ts'

export interface PublishOptions {
  readonly bundle: string
  readonly channel: string
  readonly directory: string
  readonly keysDirectory: string
  readonly onProgress: (text: string) => void
  readonly signal: AbortSignal
}

const MAX_RELEASES = 50
const VERIFY_TIMEOUT_MS = 600_000
/** The web server runs as another user. */
const PUBLIC = 0o644

/** Returns a description of the result. Publishing the same bundle again changes nothing. */
export async function publish(options: PublishOptions): Promise<string> {
  const { channel, directory, keysDirectory, onProgress } = options
  const [signer, keyring] = await Promise.all([
    readPair(keysDirectory, 'signer'),
    readCertificate(keysDirectory, 'authority'),
  ])
  if (signer === undefined || keyring === undefined)
    throw new Error(`no signing key in ${keysDirectory}; pass the directory that signed the bundle with --keys`)
  onProgress(`verifying ${options.bundle}`)
  const release = await describeBundle(options)
  const indexFile = join(directory, `${channel}.json`)
  const readSuccessors = async () => {
    const index = await readIndex(indexFile, channel, keyring)
    if (index) checkSuccessor(index, release)
    return index
  }
  const file = (await readSuccessors())?.releases.find(({ sha256 }) => sha256 === release.sha256)?.file ?? release.file
  await copyBundle(options, { ...release, file })
  // Another release may have been published during the copy.
  const index = await readSuccessors()
  if (index?.releases[0].sha256 === release.sha256) return `${release.version} is already published in ${indexFile}`
  // Based on the time, so that an index that is lost and created again is still newer.
  const serial = Math.max((index?.serial ?? 0) + 1, Math.floor(Date.now() / 1_000))
  const earlier = index?.releases.slice(0, MAX_RELEASES - 1) ?? []
  await writeDurable(indexFile, signIndex({ channel, serial, releases: [release, ...earlier] }, signer), PUBLIC)
  return `published ${release.version} to channel ${channel} in ${indexFile}`
}

async function describeBundle({ bundle, keysDirectory, signal }: PublishOptions): Promise<ChannelRelease> {
  const found = await stat(bundle).catch(() => undefined)
  if (!found?.isFile()) throw new Error(`${bundle} is not a file; pass the .raucb file that "flotilla os build" wrote`)
  const args = ['info', '--output-format=json', `--keyring=${resolve(keysDirectory, 'authority.crt')}`, resolve(bundle)]
  const options = { signal, env: userToolEnv(), timeoutMs: VERIFY_TIMEOUT_MS }
  const { code, stdout, stderr } = await run('rauc', args, options).catch((cause) => {
    signal.throwIfAborted()
    throw new Error(`cannot run rauc; ${installAdvice('rauc squashfs-tools')}`, { cause })
  })
  if (code !== 0) {
    const reason = stderr.trim().split('\n').at(-1)
    throw new Error(`${bundle} is not a RAUC bundle signed by the key in ${keysDirectory}: ${reason}`)
  }
  const { version, compatible } = JSON.parse(stdout) as { version?: string | null; compatible: string }
  if (!version) throw new Error(`${bundle} has no version; set one in its manifest`)
  const stem = basename(bundle, '.raucb')
  const name = `${stem.includes(version) ? stem : `${stem}-${version}`}.raucb`
  const file = name.replaceAll(/^\W|[^\w.+~-]/g, '_')
  return { version, compatible, file, sha256: await digestOf(bundle, signal), size: found.size }
}

async function digestOf(path: string, signal: AbortSignal): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(path, { signal })) hash.update(chunk as Buffer)
  return hash.digest('hex')
}

async function readIndex(file: string, channel: string, keyring: string): Promise<ChannelIndex | undefined> {
  if (!existsSync(file)) return undefined
  const text = await readFile(file, 'utf8')
  try {
    return verifyIndex(text, { channel, keyring, now: new Date() })
  } catch (error) {
    throw new Error(`${file} ${(error as Error).message}; check --keys, or delete the file to start the channel over`)
  }
}

function checkSuccessor({ channel, releases }: ChannelIndex, { version, compatible, sha256 }: ChannelRelease): void {
  const [newest] = releases
  if (newest.sha256 === sha256) return
  if (compatible !== newest.compatible)
    throw new Error(`channel ${channel} is for ${newest.compatible}, not ${compatible}; use another channel`)
  if (isOlder(version, newest.version))
    throw new Error(
      `${version} is older than ${newest.version}, the newest release of channel ${channel}; build a higher version, or run "flotilla update rollback"`,
    )
  if (releases.some((each) => each.version === version))
    throw new Error(`channel ${channel} already has a different bundle of version ${version}; build a higher version`)
}

async function copyBundle({ bundle, directory, onProgress, signal }: PublishOptions, release: ChannelRelease) {
  const target = join(directory, release.file)
  if (existsSync(target)) {
    if ((await digestOf(target, signal)) === release.sha256) return
    throw new Error(`${target} exists with different content; build a higher version, or delete the file`)
  }
  onProgress(`copying to ${target}`)
  await mkdir(directory, { recursive: true })
  const temporary = join(directory, `.${randomUUID()}.tmp`)
  try {
    await pipeline(createReadStream(bundle), createWriteStream(temporary, { flush: true }), { signal })
    await chmod(temporary, PUBLIC)
    await rename(temporary, target)
  } catch (cause) {
    throw new Error(`cannot write ${target}`, { cause })
  } finally {
    await rm(temporary, { force: true })
  }
}
