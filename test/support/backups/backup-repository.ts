/** Real storage servers for backup repositories. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { freePorts } from '../network/free-ports.ts'
import { type RunningProcess, startProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

export interface Storage extends AsyncDisposable {
  readonly url: string
  /** The variables that restic needs. */
  readonly env: Readonly<Record<string, string>>
  /** The options of `backups enable` and `restore`. */
  readonly flags: readonly string[]
  readonly process: RunningProcess
}

export function untilListening(host: string, port: number): Promise<unknown> {
  const accepts = () => {
    const socket = connect(port, host)
    return once(socket, 'connect').finally(() => socket.destroy())
  }
  return until(accepts, { what: `a listener on ${host}:${port}`, timeoutMs: 60_000 })
}

function storageOf(url: string, env: Storage['env'], process: RunningProcess): Storage {
  const file = join(tempDir(), 'credentials')
  const lines = Object.entries(env).map(([name, value]) => `${name}=${value}\n`)
  writeFileSync(file, lines.join(''))
  const flags = ['--repository', url, '--credentials-file', file]
  return { url, env, flags, process, [Symbol.asyncDispose]: async () => void (await process.crash()) }
}

/** restic's REST protocol, as rclone serves it. The password has characters that a URL must escape. */
export async function startRestServer(
  host = '127.0.0.1',
  directory = tempDir(),
  flags: readonly string[] = [],
): Promise<Storage> {
  const [port = 0] = await freePorts(1)
  const env = { RESTIC_REST_USERNAME: 'fleet', RESTIC_REST_PASSWORD: 'p@ss/w0rd$&:x' }
  const login = { RCLONE_USER: env.RESTIC_REST_USERNAME, RCLONE_PASS: env.RESTIC_REST_PASSWORD }
  const argv = ['rclone', 'serve', 'restic', '--config', '', '--addr', `${host}:${port}`, ...flags, directory]
  const process = await startProcess(argv, { env: login })
  await untilListening(host, port)
  return storageOf(`rest:http://${host}:${port}/fleet`, env, process)
}

/** SeaweedFS. */
export async function startS3(host = '127.0.0.1'): Promise<Storage> {
  const directory = tempDir()
  const env = { AWS_ACCESS_KEY_ID: 'fleet-access-key', AWS_SECRET_ACCESS_KEY: 'fleet-secret-key' }
  const credentials = [{ accessKey: env.AWS_ACCESS_KEY_ID, secretKey: env.AWS_SECRET_ACCESS_KEY }]
  const identities = [{ name: 'fleet', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }]
  writeFileSync(join(directory, 's3.json'), JSON.stringify({ identities }))
  const names = ['s3', 'master', 'volume', 'filer'].flatMap((part) => [`${part}.port`, `${part}.port.grpc`])
  const ports = await freePorts(names.length)
  const options = [`-ip=${host}`, `-ip.bind=${host}`, '-dir=.', '-s3', '-s3.config=s3.json', '-s3.port.iceberg=0']
  const sizes = ['-master.volumeSizeLimitMB=1024', '-volume.max=100', '-master.telemetry=false']
  const argv = ['weed', 'server', ...options, ...sizes, ...names.map((name, at) => `-${name}=${ports[at]}`)]
  const process = await startProcess(argv, { cwd: directory })
  await untilListening(host, ports[0] ?? 0)
  return storageOf(`s3:http://${host}:${ports[0]}/backups`, env, process)
}
