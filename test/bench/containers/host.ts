/** Runs a measurement on an isolated host: namespaces without a route to anywhere, and cgroups of its own. */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { runProcess } from '../../support/processes/process.ts'
import { commandPath } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import type { Measurement, Size, SystemName } from './measure.ts'
import { IDLE_SCRIPT, IMAGE, PAUSE_IMAGE } from './system.ts'

const EMBED_NODE = join(import.meta.dirname, '../../../bin/scripts/embed-node.mjs')
const TIMEOUT_MS = 900_000
const text = (file: string, ...args: readonly string[]) => String(execFileSync(file, args)).trim()

/** Creates the directory with the images that all systems load. */
export function prepareHosts(): string {
  const work = tempDir()
  chmodSync(work, 0o755)
  const applets = 'for name in $(./busybox --list | grep -vx busybox); do ln -s busybox $name; done'
  const layer = `mkdir -p root/bin root/etc root/tmp root/var && cp "$1" root/bin && (cd root/bin && ${applets})`
  execFileSync('sh', ['-c', `${layer} && tar -C root -cf layer.tar .`, 'sh', commandPath('busybox') ?? ''], {
    cwd: work,
  })
  const digest = createHash('sha256')
    .update(readFileSync(join(work, 'layer.tar')))
    .digest('hex')
  const architecture = process.arch === 'x64' ? 'amd64' : process.arch
  for (const [file, tag] of Object.entries({ busybox: IMAGE, pause: PAUSE_IMAGE })) {
    const config = { Env: ['PATH=/bin'], Cmd: ['/bin/sh', '-c', IDLE_SCRIPT.replace('86400', '90000')] }
    const rootfs = { type: 'layers', diff_ids: [`sha256:${digest}`] }
    writeFileSync(join(work, 'config.json'), JSON.stringify({ architecture, os: 'linux', config, rootfs }))
    const manifest = [{ Config: 'config.json', RepoTags: [tag], Layers: ['layer.tar'] }]
    writeFileSync(join(work, 'manifest.json'), JSON.stringify(manifest))
    execFileSync('tar', ['-cf', `${file}.tar`, 'layer.tar', 'config.json', 'manifest.json'], { cwd: work })
  }
  // Pages shared with the measuring processes would lower Flotilla's proportional set size.
  mkdirSync(join(work, 'bin/licences'), { recursive: true })
  execFileSync(process.execPath, [EMBED_NODE, process.execPath, architecture, join(work, 'bin')])
  return work
}

/** The controllers of each hierarchy, and this process's cgroup in it. */
function ownCgroups(): [controllers: string, directory: string][] {
  return readFileSync('/proc/self/cgroup', 'utf8')
    .trim()
    .split('\n')
    .flatMap((line): [string, string][] => {
      const [, controllers = '', path = ''] = line.split(':')
      const mount = join('/sys/fs/cgroup', controllers.replace('name=', '') || 'unified')
      return existsSync(mount) ? [[controllers || 'unified', join(mount, path)]] : []
    })
}

export interface IsolatedHost extends AsyncDisposable {
  /** The command that runs a TypeScript file on the host, in its directory. A host can run only one command. */
  scriptCommand(script: string, args: readonly string[]): string[]
}

/** `directory` is a new one in that of `prepareHosts`. */
export function createIsolatedHost(directory: string, { hasKubelet }: { readonly hasKubelet: boolean }): IsolatedHost {
  const work = dirname(directory)
  const hierarchies = ownCgroups()
  const groups = hierarchies.map(([controllers, parent]) => {
    const group = join(parent, `bench-${process.pid}-${basename(directory)}`)
    mkdirSync(group)
    for (const file of controllers === 'cpuset' ? ['cpuset.cpus', 'cpuset.mems'] : [])
      writeFileSync(join(group, file), readFileSync(join(parent, file)))
    return group
  })
  mkdirSync(directory)
  writeFileSync(join(directory, 'cgroups'), hierarchies.map(([controllers]) => `${controllers}\n`).join(''))
  if (hasKubelet) writeFileSync(join(directory, 'with-kubelet'), '')
  const enter = `${groups.map((group) => `echo $$ > '${group}/cgroup.procs'`).join(' && ')} && exec "$@"`
  const unshare = 'unshare --net --mount --pid --ipc --uts --cgroup --fork --kill-child --mount-proc'.split(' ')
  const environment = ['env', '-i', `PATH=${work}/bin:/usr/sbin:/usr/bin:/sbin:/bin`, `HOME=${directory}`]
  const isolate = ['bash', join(import.meta.dirname, 'isolate.sh'), directory]
  const node = [process.execPath, '--import', import.meta.resolve('tsx')]
  const prefix = ['sh', '-c', enter, 'sh', ...environment, ...unshare, ...isolate, ...node]
  return {
    scriptCommand: (script, args) => [...prefix, script, ...args],
    async [Symbol.asyncDispose]() {
      const remove = (group: string) => text('find', group, '-depth', '-type', 'd', '-delete') === ''
      for (const group of groups) await until(() => remove(group), { what: `${group} is removed`, timeoutMs: 30_000 })
      text('rm', '-rf', directory)
    },
  }
}

export async function measureOnHost(directory: string, name: SystemName, program: string, size: Size) {
  await using host = createIsolatedHost(directory, { hasKubelet: name === 'kubernetes' })
  const command = host.scriptCommand(join(import.meta.dirname, 'measure.ts'), [name, program, JSON.stringify(size)])
  const { code, stderr } = await runProcess(command, { timeoutMs: TIMEOUT_MS })
  if (code !== 0) throw new Error(`measuring ${name} failed:\n${stderr}`)
  return JSON.parse(readFileSync(join(directory, 'result.json'), 'utf8')) as Measurement
}
