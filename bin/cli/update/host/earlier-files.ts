/** Recognizes unedited files that earlier versions of `flotilla update init` wrote. */
import { createHash } from 'node:crypto'

/** Path → SHA-256 digests, with the value of `compatible` removed. Add the old digest when a released file changes. */
const DIGESTS: Readonly<Record<string, readonly string[]>> = {
  '/etc/rauc/system.conf': ['28aeece2cc6d5c2b140c8d8a8b24b161cfa52afbaa9756a96c4db62e9d17df02'],
  '/boot/grub/custom.cfg': ['c6a01a0fd9fe53040a4e93924ec7ccef48cc095ace3a8567ada53c0f93509652'],
  '/etc/systemd/system/flotilla-trial.service': ['34cf425a0a8a6f21af724a5ea3365d247199eefd76761c8b064aa77858f02173'],
  '/etc/systemd/system/flotilla-trial.timer': ['e48f7a7f575d288d858698ceec7a992f8b27810718dfee24433f111edf052809'],
  '/etc/systemd/system/boot-complete.target.d/10-flotilla.conf': [
    '00a3e3dbf71fdcafc950e8d3aeda3293f1d76fb513e441baf5521e2e37504e17',
  ],
  '/etc/systemd/system/multi-user.target.d/10-flotilla.conf': [
    'e989ea3090d3b207dc707f5ab0846c29d06e973afacb783d165787daacb8771a',
  ],
}

export const EARLIER_PATHS: readonly string[] = Object.keys(DIGESTS)

export function isEarlierFile(path: string, text: string): boolean {
  const digest = createHash('sha256')
    .update(text.replace(/^compatible=.*$/m, 'compatible='))
    .digest('hex')
  return DIGESTS[path]?.includes(digest) ?? false
}
