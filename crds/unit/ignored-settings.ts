/**
 * Finds settings in a unit file that systemd or fleet would ignore, such as misspelled options. Invalid values, which
 * only the machine's systemd can detect, are reported by the agent.
 */
import { parseUnitName } from './unit-name.ts'
import { parseUnitFile, type UnitEntry, UnitFileError, type UnitFileWarning } from './unit-syntax.ts'
import { ignoredInXFleet } from './x-fleet.ts'

const MAX_WARNINGS = 20
const MAX_VALUE = 60

/** Caches the last result, because the instances of a unit arrive consecutively with the same file. */
let last: { readonly type: string; readonly content: string; readonly lines: readonly string[] } | undefined

/** Returns warnings in line order, such as `line 2: systemd ignores Requiers= in [Unit]: did you mean Requires=?`. */
export function ignoredSettings(unitName: string, content: string): readonly string[] {
  const { type } = parseUnitName(unitName)
  if (last?.content !== content || last.type !== type) {
    const lines = findIgnoredSettings(unitName, content).map(({ line, message }) => `line ${line}: ${message}`)
    last = { type, content, lines }
  }
  return last.lines
}

/** Like `ignoredSettings`, with the line number as a field. */
export function findIgnoredSettings(unitName: string, content: string): UnitFileWarning[] {
  const { type } = parseUnitName(unitName)
  try {
    const { entries, warnings } = parseUnitFile(content)
    const found = [...warnings, ...bySection(entries).flatMap(([section, each]) => checkSection(type, section, each))]
    return found.toSorted((a, b) => a.line - b.line).slice(0, MAX_WARNINGS)
  } catch (error) {
    // systemd would reject the whole file.
    if (error instanceof UnitFileError) return [{ line: error.line, message: error.detail }]
    throw error
  }
}

function bySection(entries: readonly UnitEntry[]): (readonly [section: string, entries: readonly UnitEntry[]])[] {
  const sections = new Map<string, UnitEntry[]>()
  for (const entry of entries) {
    const list = sections.get(entry.section) ?? []
    list.push(entry)
    sections.set(entry.section, list)
  }
  return [...sections]
}

function checkSection(type: string, section: string, entries: readonly UnitEntry[]): readonly UnitFileWarning[] {
  const own = ['Unit', 'Install', `${type.charAt(0).toUpperCase()}${type.slice(1)}`]
  // Spelling suggestions are expensive, so only the entries that can be reported get one.
  const first = (isIgnored: (entry: UnitEntry) => boolean) => entries.filter(isIgnored).slice(0, MAX_WARNINGS)
  if (section === 'X-Fleet')
    return first(({ key, value }) => ignoredInXFleet(key, value).why !== undefined).flatMap(checkFleetOption)
  if (section.startsWith('X-')) return []
  const known = own.includes(section) ? SYSTEMD_OPTIONS[section] : undefined
  if (known === undefined) {
    const hint = suggestSpelling(section, [...own, 'X-Fleet'])
    const message = `systemd ignores all of [${section}] in a ${type} unit${hint === undefined ? '' : `: did you mean [${hint}]?`}`
    return entries.slice(0, 1).map(({ line }) => ({ line, message }))
  }
  return first(({ key }) => !known.has(key) && !key.startsWith('X-')).flatMap(({ key, line }) => {
    const place = own.find((other) => SYSTEMD_OPTIONS[other]?.has(key))
    const hint = place === undefined ? suggestSpelling(key, [...known]) : undefined
    const advice = place
      ? `: it belongs in [${place}]`
      : hint
        ? `: did you mean ${hint}=?`
        : ': no such option in systemd 258 or earlier'
    return [{ line, message: `systemd ignores ${truncate(key)}= in [${section}]${advice}` }]
  })
}

function checkFleetOption({ key, value, line }: UnitEntry): readonly UnitFileWarning[] {
  const { why, options } = ignoredInXFleet(key, value)
  if (why === undefined) return []
  const hint = options && suggestSpelling(key, options)
  return [{ line, message: `[X-Fleet] ${truncate(key)}=${hint ? ` is ignored: did you mean ${hint}=?` : why}` }]
}

function truncate(text: string): string {
  return text.length > MAX_VALUE ? `${text.slice(0, MAX_VALUE)}…` : text
}

/** Returns the closest of `words` if it is near enough to be a likely typo. */
export function suggestSpelling(word: string, words: readonly string[]): string | undefined {
  const maxDistance = word.length < 5 ? 1 : 2
  const lower = word.toLowerCase()
  const close = words.map((other) => [distance(lower, other.toLowerCase(), maxDistance), other] as const)
  return close.filter(([editDistance]) => editDistance <= maxDistance).toSorted(([a], [b]) => a - b)[0]?.[1]
}

/** Levenshtein distance. The result is exact only up to the given limit. */
function distance(a: string, b: string, maxDistance: number): number {
  if (Math.abs(a.length - b.length) > maxDistance) return maxDistance + 1
  let row = Array.from({ length: b.length + 1 }, (_, at) => at)
  for (const [at, letter] of [...a].entries()) {
    const next = [at + 1]
    for (const [to, other] of [...b].entries())
      next.push(Math.min((next[to] ?? 0) + 1, (row[to + 1] ?? 0) + 1, (row[to] ?? 0) + (letter === other ? 0 : 1)))
    row = next
  }
  return row.at(-1) ?? 0
}

const words = (text: string): readonly string[] => text.trim().split(/\s+/)

/** systemd.resource-control(5) */
const CONTROL_GROUP = words(`
    AllowedCPUs AllowedMemoryNodes BPFProgram BlockIOAccounting BlockIODeviceWeight BlockIOReadBandwidth
    BlockIOWeight BlockIOWriteBandwidth CPUAccounting CPUQuota CPUQuotaPeriodSec CPUShares CPUWeight CoredumpReceive
    DefaultMemoryLow DefaultMemoryMin DefaultStartupMemoryLow Delegate DelegateSubgroup DeviceAllow DevicePolicy
    DisableControllers IOAccounting IODeviceLatencyTargetSec IODeviceWeight IOReadBandwidthMax IOReadIOPSMax
    IOWeight IOWriteBandwidthMax IOWriteIOPSMax IPAccounting IPAddressAllow IPAddressDeny IPEgressFilterPath
    IPIngressFilterPath ManagedOOMMemoryPressure ManagedOOMMemoryPressureDurationSec ManagedOOMMemoryPressureLimit
    ManagedOOMPreference ManagedOOMSwap MemoryAccounting MemoryHigh MemoryLimit MemoryLow MemoryMax MemoryMin
    MemoryPressureThresholdSec MemoryPressureWatch MemorySwapMax MemoryZSwapMax MemoryZSwapWriteback NFTSet
    RestrictNetworkInterfaces Slice SocketBindAllow SocketBindDeny StartupAllowedCPUs StartupAllowedMemoryNodes
    StartupBlockIOWeight StartupCPUShares StartupCPUWeight StartupIOWeight StartupMemoryHigh StartupMemoryLow
    StartupMemoryMax StartupMemorySwapMax StartupMemoryZSwapMax TasksAccounting TasksMax`)
/** systemd.kill(5) */
const KILL = words(`
    FinalKillSignal KillMode KillSignal RestartKillSignal SendSIGHUP SendSIGKILL WatchdogSignal`)
/** systemd.exec(5) */
const EXEC = words(`
    AmbientCapabilities AppArmorProfile BPFDelegateAttachments BPFDelegateCommands BPFDelegateMaps
    BPFDelegatePrograms BindLogSockets BindPaths BindReadOnlyPaths CPUAffinity CPUSchedulingPolicy
    CPUSchedulingPriority CPUSchedulingResetOnFork CacheDirectory CacheDirectoryAccounting CacheDirectoryMode
    CacheDirectoryQuota CapabilityBoundingSet ConfigurationDirectory ConfigurationDirectoryMode CoredumpFilter
    DelegateNamespaces DynamicUser Environment EnvironmentFile ExecPaths ExecSearchPath ExtensionDirectories
    ExtensionImagePolicy ExtensionImages Group IOSchedulingClass IOSchedulingPriority IPCNamespacePath IgnoreSIGPIPE
    ImportCredential InaccessibleDirectories InaccessiblePaths KeyringMode LandlockConfig LimitAS LimitCORE LimitCPU
    LimitDATA LimitFSIZE LimitLOCKS LimitMEMLOCK LimitMSGQUEUE LimitNICE LimitNOFILE LimitNPROC LimitRSS LimitRTPRIO
    LimitRTTIME LimitSIGPENDING LimitSTACK LoadCredential LoadCredentialEncrypted LockPersonality LogExtraFields
    LogFilterPatterns LogLevelMax LogNamespace LogRateLimitBurst LogRateLimitIntervalSec LogsDirectory
    LogsDirectoryAccounting LogsDirectoryMode LogsDirectoryQuota MemoryDenyWriteExecute MemoryKSM MemoryTHP
    MountAPIVFS MountFlags MountImagePolicy MountImages NUMAMask NUMAPolicy NetworkNamespacePath Nice NoExecPaths
    NoNewPrivileges OOMScoreAdjust PAMName PassEnvironment Personality PrivateBPF PrivateDevices PrivateIPC
    PrivateMounts PrivateNetwork PrivatePIDs PrivateTmp PrivateUsers ProcSubset ProtectClock ProtectControlGroups
    ProtectHome ProtectHostname ProtectKernelLogs ProtectKernelModules ProtectKernelTunables ProtectProc
    ProtectSystem ReadOnlyDirectories ReadOnlyPaths ReadWriteDirectories ReadWritePaths RemoveIPC
    RestrictAddressFamilies RestrictFileSystems RestrictNamespaces RestrictRealtime RestrictSUIDSGID RootDirectory
    RootEphemeral RootHash RootHashSignature RootImage RootImageOptions RootImagePolicy RootVerity RuntimeDirectory
    RuntimeDirectoryMode RuntimeDirectoryPreserve SELinuxContext SecureBits SetCredential SetCredentialEncrypted
    SetLoginEnvironment SmackProcessLabel StandardError StandardInput StandardInputData StandardInputText
    StandardOutput StateDirectory StateDirectoryAccounting StateDirectoryMode StateDirectoryQuota
    SupplementaryGroups SyslogFacility SyslogIdentifier SyslogLevel SyslogLevelPrefix SystemCallArchitectures
    SystemCallErrorNumber SystemCallFilter SystemCallLog TTYColumns TTYPath TTYReset TTYRows TTYVHangup
    TTYVTDisallocate TemporaryFileSystem TimeoutCleanSec TimerSlackNSec UMask UnsetEnvironment User
    UserNamespacePath UtmpIdentifier UtmpMode WorkingDirectory`)
const PROCESS_OPTIONS = [...EXEC, ...KILL, ...CONTROL_GROUP]

const set = (own: string, shared: readonly string[] = []): ReadonlySet<string> => new Set([...words(own), ...shared])

/**
 * Options by section, from `systemd --dump-configuration-items` of version 252 plus the additions in
 * load-fragment-gperf of version 258. Includes the obsolete options that systemd still accepts.
 */
const SYSTEMD_OPTIONS: Readonly<Record<string, ReadonlySet<string>>> = {
  Unit: set(
    `
    After AllowIsolate AssertACPower AssertArchitecture AssertCPUFeature AssertCPUPressure AssertCPUs
    AssertCapability AssertControlGroupController AssertCredential AssertDirectoryNotEmpty AssertEnvironment
    AssertFileIsExecutable AssertFileNotEmpty AssertFirstBoot AssertGroup AssertHost AssertIOPressure
    AssertKernelCommandLine AssertKernelModuleLoaded AssertKernelVersion AssertMemory AssertMemoryPressure
    AssertNeedsUpdate AssertOSRelease AssertPathExists AssertPathExistsGlob AssertPathIsDirectory
    AssertPathIsEncrypted AssertPathIsMountPoint AssertPathIsReadWrite AssertPathIsSymbolicLink AssertSecurity
    AssertUser AssertVersion AssertVirtualization Before BindTo BindsTo CollectMode ConditionACPower
    ConditionArchitecture ConditionCPUFeature ConditionCPUPressure ConditionCPUs ConditionCapability
    ConditionControlGroupController ConditionCredential ConditionDirectoryNotEmpty ConditionEnvironment
    ConditionFileIsExecutable ConditionFileNotEmpty ConditionFirmware ConditionFirstBoot ConditionGroup
    ConditionHost ConditionIOPressure ConditionKernelCommandLine ConditionKernelModuleLoaded ConditionKernelVersion
    ConditionMemory ConditionMemoryPressure ConditionNeedsUpdate ConditionOSRelease ConditionPathExists
    ConditionPathExistsGlob ConditionPathIsDirectory ConditionPathIsEncrypted ConditionPathIsMountPoint
    ConditionPathIsReadWrite ConditionPathIsSymbolicLink ConditionSecurity ConditionUser ConditionVersion
    ConditionVirtualization Conflicts DefaultDependencies Description Documentation FailureAction
    FailureActionExitStatus IgnoreOnIsolate JobRunningTimeoutSec JobTimeoutAction JobTimeoutRebootArgument
    JobTimeoutSec JoinsNamespaceOf OnFailure OnFailureIsolate OnFailureJobMode OnSuccess OnSuccessJobMode PartOf
    PropagateReloadFrom PropagateReloadTo PropagatesReloadTo PropagatesStopTo RebootArgument RefuseManualStart
    RefuseManualStop ReloadPropagatedFrom Requires RequiresMountsFor RequiresOverridable Requisite
    RequisiteOverridable SourcePath StartLimitAction StartLimitBurst StartLimitInterval StartLimitIntervalSec
    StopPropagatedFrom StopWhenUnneeded SuccessAction SuccessActionExitStatus SurviveFinalKillSignal Upholds Wants
    WantsMountsFor`,
  ),
  Service: set(
    `
    BusName ExecCondition ExecReload ExecReloadPost ExecStart ExecStartPost ExecStartPre ExecStop ExecStopPost
    ExitType FailureAction FileDescriptorStoreMax FileDescriptorStorePreserve GuessMainPID NonBlocking NotifyAccess
    OOMPolicy OpenFile PIDFile PermissionsStartOnly RebootArgument ReloadSignal RemainAfterExit Restart
    RestartForceExitStatus RestartMaxDelaySec RestartMode RestartPreventExitStatus RestartSec RestartSteps
    RootDirectoryStartOnly RuntimeMaxSec RuntimeRandomizedExtraSec Sockets StartLimitAction StartLimitBurst
    StartLimitInterval SuccessExitStatus TimeoutAbortSec TimeoutSec TimeoutStartFailureMode TimeoutStartSec
    TimeoutStopFailureMode TimeoutStopSec Type USBFunctionDescriptors USBFunctionStrings WatchdogSec`,
    PROCESS_OPTIONS,
  ),
  Socket: set(
    `
    Accept AcceptFileDescriptors Backlog BindIPv6Only BindToDevice Broadcast DeferAcceptSec DeferTrigger
    DeferTriggerMaxSec DirectoryMode ExecStartPost ExecStartPre ExecStopPost ExecStopPre FileDescriptorName
    FlushPending FreeBind IPTOS IPTTL KeepAlive KeepAliveIntervalSec KeepAliveProbes KeepAliveTimeSec ListenDatagram
    ListenFIFO ListenMessageQueue ListenNetlink ListenSequentialPacket ListenSpecial ListenStream ListenUSBFunction
    Mark MaxConnections MaxConnectionsPerSource MessageQueueMaxMessages MessageQueueMessageSize NoDelay
    PassCredentials PassFileDescriptorsToExec PassPIDFD PassPacketInfo PassSecurity PipeSize PollLimitBurst
    PollLimitIntervalSec Priority ReceiveBuffer RemoveOnStop ReusePort SELinuxContextFromNet SendBuffer Service
    SmackLabel SmackLabelIPIn SmackLabelIPOut SocketGroup SocketMode SocketProtocol SocketUser Symlinks
    TCPCongestion TimeoutSec Timestamping Transparent TriggerLimitBurst TriggerLimitIntervalSec Writable`,
    PROCESS_OPTIONS,
  ),
  Mount: set(
    `
    DirectoryMode ForceUnmount LazyUnmount Options ReadWriteOnly SloppyOptions TimeoutSec Type What Where`,
    PROCESS_OPTIONS,
  ),
  Automount: set('DirectoryMode ExtraOptions TimeoutIdleSec Where'),
  Swap: set('Options Priority TimeoutSec What', PROCESS_OPTIONS),
  Timer: set(
    `
    AccuracySec DeferReactivation FixedRandomDelay OnActiveSec OnBootSec OnCalendar OnClockChange OnStartupSec
    OnTimezoneChange OnUnitActiveSec OnUnitInactiveSec Persistent RandomizedDelaySec RandomizedOffsetSec
    RemainAfterElapse Unit WakeSystem`,
  ),
  Path: set(
    `
    DirectoryMode DirectoryNotEmpty MakeDirectory PathChanged PathExists PathExistsGlob PathModified
    TriggerLimitBurst TriggerLimitIntervalSec Unit`,
  ),
  Slice: set('ConcurrencyHardMax ConcurrencySoftMax', CONTROL_GROUP),
  Scope: set('OOMPolicy RuntimeMaxSec RuntimeRandomizedExtraSec TimeoutStopSec', [...KILL, ...CONTROL_GROUP]),
  Install: set('Alias Also DefaultInstance RequiredBy UpheldBy WantedBy'),
}
