/** Recognizes the files that a repository keeps in a directory whose real content Git ignores. Pure. */
import { basename } from 'node:path'

type Files = readonly { readonly path: string }[]

const MARKERS = ['.gitkeep', '.gitignore', '.keep', '.placeholder', '.DS_Store']
const DOCUMENTATION = /^readme(?:\.|$)|\.(?:example|sample)$/i

/** No container reads these files, so the directory counts as empty. */
export function hasOnlyMarkers(files: Files): boolean {
  return files.every(({ path }) => MARKERS.includes(basename(path)))
}

/** Such a directory can be uploaded, but must not replace one that has other files. */
export function hasOnlyPlaceholders(files: Files): boolean {
  return hasOnlyMarkers(files.filter(({ path }) => !DOCUMENTATION.test(basename(path))))
}
