/** Writes `docker save` archives of busybox images without an engine, which is much faster than building them. */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { commandPath } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'
import { writeFiles } from './compose.ts'

export interface ImageDefinition {
  /** An archive cannot hold a digest, so a name with one is loaded under its tag. */
  readonly name: string
  /** Contents by absolute path, added to busybox. A file that starts with `#!` is executable. */
  readonly files: Readonly<Record<string, string>>
  /** In the format of an image's configuration. */
  readonly config: object
}

export interface ImageArchive {
  readonly path: string
  /** Image IDs by name. */
  readonly ids: ReadonlyMap<string, string>
}

const digest = (content: Buffer | string) => `sha256:${createHash('sha256').update(content).digest('hex')}`

function fillWithBusybox(root: string): void {
  const busybox = commandPath('busybox') ?? '/bin/busybox'
  mkdirSync(join(root, 'bin'))
  copyFileSync(busybox, join(root, 'bin/busybox'))
  const applets = execFileSync(busybox, ['--list'], { encoding: 'utf8' }).trim().split('\n')
  for (const applet of applets) if (applet !== 'busybox') symlinkSync('busybox', join(root, 'bin', applet))
}

/** Returns the layer's digest. */
function writeLayer(file: string, fill: (root: string) => void): string {
  const root = join(tempDir(), 'root')
  mkdirSync(root)
  fill(root)
  execFileSync('tar', ['--mtime=@0', '--sort=name', '-C', root, '-cf', file, '.'])
  return digest(readFileSync(file))
}

export function withoutDigest(name: string): string {
  const [tagged = ''] = name.split('@')
  return /:[^/]{1,128}$/.test(tagged) ? tagged : `${tagged}:latest`
}

export function writeImageArchive(images: readonly ImageDefinition[]): ImageArchive {
  const contents = tempDir()
  const base = writeLayer(join(contents, 'busybox.tar'), fillWithBusybox)
  const architecture = process.arch === 'x64' ? 'amd64' : process.arch
  const ids = new Map<string, string>()
  const manifest = images.map(({ name, files, config }, index) => {
    const layer = writeLayer(join(contents, `${index}.tar`), (root) => writeFiles(root, files))
    const json = JSON.stringify({
      architecture,
      os: 'linux',
      config,
      rootfs: { type: 'layers', diff_ids: [base, layer] },
    })
    const id = digest(json)
    const configFile = `${id.replace('sha256:', '')}.json`
    ids.set(name, id)
    writeFileSync(join(contents, configFile), json)
    return { Config: configFile, RepoTags: [withoutDigest(name)], Layers: ['busybox.tar', `${index}.tar`] }
  })
  writeFileSync(join(contents, 'manifest.json'), JSON.stringify(manifest))
  const path = join(tempDir(), 'images.tar')
  execFileSync('sh', ['-c', 'tar -cf "$0" *', path], { cwd: contents })
  return { path, ids }
}
