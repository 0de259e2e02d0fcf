/** A real Docker engine for one test, with a private socket, data directory and network. */
import { execFileSync } from 'node:child_process'
import { mkdir, readdir, readFile, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { type Engine, openEngine } from '../../../node-agent/pods/engine.ts'
import { type RunningProcess, startProcess } from '../processes/process.ts'
import { commandPath } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'

export interface Dockerd extends AsyncDisposable {
  readonly socket: string
  readonly engine: Engine
  /** A process in the engine's namespaces. */
  readonly pid: number
  /** Stops the engine; SIGKILL simulates a crash. Containers keep running if it was started with `--live-restore`. */
  stop(signal?: NodeJS.Signals): Promise<void>
  /** Starts it again on the same data. */
  start(): Promise<void>
}

export interface DockerdOptions {
  /** Default: a private network, reachable with `nsenter --net=/proc/<pid>/ns/net`. See `moveToOwnNetwork`. */
  readonly network?: 'own' | 'shared'
  readonly options?: readonly string[]
  /** Directory for images and containers. */
  readonly dataRoot?: string
  /** Creates docker0, which pods do not use. */
  readonly defaultBridge?: boolean
}

/** A name for the image that every test engine has: Debian's busybox, with `sh`, `httpd` and `nc`. */
export const BUSYBOX = 'busybox:1'

/** Starts the engine in namespaces that outlive it, as on a real machine. */
export async function startDockerd(settings: DockerdOptions = {}): Promise<Dockerd> {
  const { network = 'own', options = [], dataRoot, defaultBridge = false } = settings
  const dir = tempDir()
  const socket = join(dir, 'docker.sock')
  const unshared = network === 'own' ? ['--net', '--mount'] : ['--mount']
  const stay = 'ip link set lo up && echo ready && exec sleep infinity'
  const holder = await startProcess(['unshare', ...unshared, '--', 'sh', '-c', stay])
  await holder.waitForLine(/^ready$/)
  const places = ['--data-root', dataRoot ?? join(dir, 'data'), '--exec-root', join(dir, 'run')]
  const bridge = defaultBridge ? [] : ['--bridge', 'none']
  const argv = [
    ...['nsenter', `--target=${holder.pid}`, ...unshared, '--', commandPath('dockerd') ?? 'dockerd'],
    ...['--host', `unix://${socket}`, ...bridge, '--pidfile', join(dir, 'pid'), ...places, ...options],
  ]
  const engine = await openEngine(socket)
  let dockerd: RunningProcess | undefined
  const start = async () => {
    // dockerd waits for the killed containerd until that process has been reaped.
    await rm(join(dir, 'run/containerd/containerd.pid'), { force: true })
    dockerd = await startProcess(argv)
    await until(() => engine.containers(), { what: 'dockerd answers', timeoutMs: 20_000 })
  }
  const stop = async (signal: NodeJS.Signals = 'SIGTERM') => void (await dockerd?.stop(signal))
  await start()
  await importBusybox(engine, join(dir, 'busybox'))
  return {
    socket,
    engine,
    pid: holder.pid,
    start,
    stop,
    [Symbol.asyncDispose]: async () => {
      for (const { Id } of await engine.docker.listContainers({ all: true })) await engine.remove(Id)
      await stop()
      await endShims(dir)
      await holder.stop()
    },
  }
}

/** A killed dockerd can leak containerd shims. */
async function endShims(dir: string): Promise<void> {
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name))) {
    const command = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')
    if (command.includes(`${dir}/run/containerd/containerd.sock`)) process.kill(Number(pid), 'SIGKILL')
  }
}

export async function importBusybox(engine: Engine, root: string): Promise<void> {
  const busybox = commandPath('busybox') ?? '/bin/busybox'
  await mkdir(join(root, 'bin'), { recursive: true })
  for (const directory of ['tmp', 'etc', 'var', 'www']) await mkdir(join(root, directory))
  execFileSync('cp', [busybox, join(root, 'bin/busybox')])
  for (const name of execFileSync(busybox, ['--list'], { encoding: 'utf8' }).trim().split('\n'))
    if (name !== 'busybox') await symlink('busybox', join(root, 'bin', name))
  await importDirectory(engine, root, BUSYBOX)
}

/** Creates an image from the contents of a directory. */
export async function importDirectory({ docker }: Engine, root: string, image: string): Promise<void> {
  const tar = execFileSync('tar', ['-C', root, '-c', '.'], { maxBuffer: 64 * 1024 * 1024 })
  const [repo, tag] = image.split(':')
  const stream = await docker.importImage(tar as unknown as string, {
    repo,
    tag,
    changes: ['ENV PATH=/bin', 'CMD ["sh"]'],
  })
  await new Promise((resolve, reject) =>
    docker.modem.followProgress(stream, (error: Error | null) => (error ? reject(error) : resolve(undefined))),
  )
}
