/** The tar of the user's workstation: GNU tar, or the bsdtar of macOS. */
import { CREATE_FLAGS, EXTRACT_FLAGS } from '../../../../lib/archive/volume-archive.ts'
import { isProgramMissing, run, userToolEnv } from '../../../../lib/os/command.ts'
import type { Session } from '../../client/session.ts'

export interface LocalTar {
  /** Writes an archive of the working directory to standard output. */
  readonly create: readonly string[]
  /** Extracts standard input into the working directory, and reads it to its end. */
  readonly extract: readonly string[]
  readonly env: NodeJS.ProcessEnv
}

export async function findLocalTar({ io, signal }: Session): Promise<LocalTar> {
  const env = userToolEnv(io.env)
  const version = await run('tar', ['--version'], { env, signal }).catch((error: unknown) => {
    if (!isProgramMissing(error)) throw error
  })
  if (version?.stdout.includes('GNU tar'))
    return { create: ['tar', ...CREATE_FLAGS, '.'], extract: ['tar', ...EXTRACT_FLAGS, '--ignore-zeros'], env }
  if (!version?.stdout.includes('bsdtar'))
    throw new Error('a directory needs GNU tar or bsdtar as "tar"; install one, or use an archive instead')
  return {
    create: ['tar', '-c', '-f', '-', '--format', 'pax', '--numeric-owner', '.'],
    extract: ['tar', '-x', '-p', '-f', '-', '--numeric-owner', '--ignore-zeros'],
    // bsdtar converts names from the locale. Without COPYFILE_DISABLE, macOS adds a "._" file beside each file.
    env: { ...env, LC_ALL: process.platform === 'darwin' ? 'en_US.UTF-8' : 'C.UTF-8', COPYFILE_DISABLE: '1' },
  }
}
