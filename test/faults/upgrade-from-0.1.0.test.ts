// deadline: 600 s
import { upgradeFromRelease } from '../suites/upgrade-from-release.ts'

upgradeFromRelease({ version: '0.1.0', commit: '3c6c0764', lacksNamespacePolicies: true })
