# load.pl KIND RATE DIRECTORY HOST:PORT: uses one resource, up to a bound that exceeds what a small host has.
# It starts only when the test at HOST:PORT sends a line, and exits when that connection closes. It reports "used N",
# "refused ERROR" and "finished". Like a real leak, it ignores errors. It needs only Debian's perl-base.
use strict;
use warnings;
use IO::Handle;
use IO::Socket::INET;

my ($kind, $rate, $directory, $address) = @ARGV;
my $MIB = 2**20;
my $STEPS_PER_SECOND = 10;
my $block = 'x' x $MIB;
my $test = IO::Socket::INET->new($address) or die "cannot connect to $address: $!\n";
defined readline $test or exit;
mkdir $directory;
my @kept;

sub report { print {$test} "@_\n" }

# Only the test's closing of the connection makes it readable.
sub pause {
  my ($seconds) = @_;
  vec(my $readable = '', fileno $test, 1) = 1;
  exit if select($readable, undef, undef, $seconds) > 0;
}

# Each takes an amount and the amount used so far, and returns false if the kernel refuses.
sub leak_memory {
  my ($mebibytes) = @_;
  push @kept, 'x' x $MIB for 1 .. $mebibytes;
  return 1;
}

sub leak_tasks {
  my ($count) = @_;
  for (1 .. $count) {
    my $pid = fork // return 0;
    kill KILL => $$ if $pid == 0;
  }
  return 1;
}

# Allocated blocks fill the host's disk, but not the test's, which stores its sparse image.
sub fill_disk {
  my ($mebibytes) = @_;
  my $offset = -s "$directory/upload" || 0;
  return system('fallocate', '--offset', $offset, '--length', $mebibytes * $MIB, "$directory/upload") == 0;
}

sub create_files {
  my ($count, $used) = @_;
  for my $index (1 .. $count) { open my $file, '>', "$directory/$^T-$used-$index" or return 0 }
  return 1;
}

sub write_log {
  my ($mebibytes) = @_;
  print 'x' x 255, "\n" for 1 .. $mebibytes * $MIB / 256;
  return 1;
}

sub write_synchronously {
  my ($mebibytes, $used) = @_;
  open my $file, '>', "$directory/table-" . $used / $mebibytes % 8 or return 0;
  for (1 .. $mebibytes) { syswrite $file, $block or return 0 }
  return $file->sync;
}

# The source is sparse, so that reading it fills the page cache at no cost to the test's disk.
sub archive {
  my ($mebibytes, $used) = @_;
  open my $source, '+>>', "$directory/source" or return 0;
  open my $archive, '>>', "$directory/archive" or return 0;
  truncate $source, ($used + $mebibytes) * $MIB;
  sysseek $source, $used * $MIB, 0;
  for (1 .. $mebibytes) { sysread $source, $block, $MIB and syswrite $archive, $block or return 0 }
  return 1;
}

sub spin {
  my ($processes) = @_;
  my $parent = $$;
  for (1 .. $processes) {
    next if fork // last;
    close $test;
    1 while getppid == $parent;
    exit;
  }
  report "used $processes";
  pause 600;
  exit;
}

my %loads = (
  memory => [\&leak_memory, 3_000],
  tasks => [\&leak_tasks, 6_000],
  disk => [\&fill_disk, 12_000],
  inodes => [\&create_files, 100_000],
  log => [\&write_log, 1_000],
  io => [\&write_synchronously, 3_000],
  backup => [\&archive, 1_500],
);

spin $rate if $kind eq 'cpu';
my ($step, $bound) = @{ $loads{$kind} };
my $amount = $rate / $STEPS_PER_SECOND;
my $used = 0;
while ($used < $bound) {
  if ($step->($amount, $used)) { report 'used', $used += $amount } else { report "refused $!" }
  pause 1 / $STEPS_PER_SECOND;
}
report 'finished';
pause 600;
