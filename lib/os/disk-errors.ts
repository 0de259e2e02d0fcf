/** Recognizes the errors of a disk that has failed. A full disk has not. */

/** "Structure needs cleaning", for which Node.js has no name. */
const EUCLEAN = -117

export function classifyDiskError(error: unknown): 'ReadOnly' | 'IOError' | undefined {
  const { code, errno } = error as NodeJS.ErrnoException
  if (code === 'EROFS') return 'ReadOnly'
  return code === 'EIO' || code === 'ENXIO' || errno === EUCLEAN ? 'IOError' : undefined
}
