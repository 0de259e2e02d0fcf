// deadline: 240 s
/** The upgrade from the previous release. The forms in test/faults use two hosts and the packaged archives. */
import { upgradeFromRelease } from '../suites/upgrade-from-release.ts'

upgradeFromRelease({ version: '0.5.0' }, { hostNames: ['first'], isPackaged: false })
