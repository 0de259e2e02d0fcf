/** Prints a one-line error and sets exit code 1. FLOTILLA_DEBUG adds the stack trace. */
export function failWith(error: unknown): void {
  process.stderr.write(`flotilla: ${formatCommandError(error)}\n`)
  if (process.env.FLOTILLA_DEBUG && error instanceof Error) process.stderr.write(`${error.stack}\n`)
  process.exitCode ||= 1
}

export function formatCommandError(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const { code, path } = error as NodeJS.ErrnoException
  if (code === undefined || path === undefined) return error.message
  return `cannot use ${path}: ${describeFileError(error)}; fix it or choose another path`
}

const REASONS: Readonly<Record<string, string>> = {
  ENOENT: 'no such file or directory',
  ENOTDIR: 'not a directory',
  EEXIST: 'not a directory',
  EISDIR: 'is a directory',
  EACCES: 'permission denied',
  EPERM: 'permission denied',
  EROFS: 'the file system is read-only',
  ENOSPC: 'the disk is full',
}

export function describeFileError(error: unknown): string {
  const { code = '', message } = error as NodeJS.ErrnoException
  return REASONS[code] ?? message
}
