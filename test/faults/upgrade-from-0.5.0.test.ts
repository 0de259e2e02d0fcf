// deadline: 600 s
import { upgradeFromRelease } from '../suites/upgrade-from-release.ts'

upgradeFromRelease({ version: '0.5.0' })
