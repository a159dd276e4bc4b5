# Four producer threads add empty Sidekiq jobs for some seconds, and one worker process with eight threads runs them.
# Prints the rate of finished jobs as kvbench does, and fails unless each job ran exactly once.
# usage: ruby jobs_bench.rb HOST:PORT SECONDS [BACKLOG]
# With BACKLOG, producers pause while so many jobs wait, so that a long run ends soon after its time.
require 'json'
require 'sidekiq'

Redis.silence_deprecations = true if defined?(Redis.silence_deprecations)

IS_PRODUCER = $PROGRAM_NAME == __FILE__ # else it is the worker, which has loaded this file
ENV.update('REDIS_URL' => "redis://#{ARGV[0]}", 'JOBS_NAME' => "jobs#{Process.pid}") if IS_PRODUCER
NAME = ENV.fetch('JOBS_NAME')
RECORD = "#{NAME}.ran".freeze
LINE = "%09d\n".freeze
PRODUCERS = 4
WARM = 80
DRAIN_SECONDS = 120

# Notes its number in a file, so that counting jobs does not load the server.
class Job
  include Sidekiq::Worker
  sidekiq_options queue: NAME

  def perform(number)
    File.write(RECORD, format(LINE, number), mode: 'a')
  end
end

def now
  Process.clock_gettime(Process::CLOCK_MONOTONIC)
end

def ran_count
  File.size(RECORD) / format(LINE, 0).size
end

def await_jobs(count)
  deadline = now + DRAIN_SECONDS
  sleep 0.005 while ran_count < count && now < deadline
end

# Returns the latency of each job that was added, in microseconds.
def produce(until_time, backlog)
  lists = Array.new(PRODUCERS) { [] }
  threads = lists.each_with_index.map do |latencies, producer|
    Thread.new do
      while (sent = now) < until_time
        next sleep 0.005 if backlog && WARM + lists.sum(&:size) - ran_count >= backlog

        Job.perform_async(WARM + (latencies.size * PRODUCERS) + producer)
        latencies << (1e6 * (now - sent))
      end
    end
  end
  threads.each(&:join)
  lists.flatten.sort
end

def measure(seconds, backlog)
  WARM.times { |number| Job.perform_async(number) }
  await_jobs(WARM)
  began = now
  latencies = produce(began + seconds, backlog)
  added = latencies.size
  await_jobs(WARM + added)
  elapsed = now - began
  ran = File.readlines(RECORD)
  latency = { p50: latencies[added / 2], p99: latencies[added * 99 / 100] }
  { ops: added, answered: added, refused: 0, missing: WARM + added - ran.uniq.size, wrong: ran.size - ran.uniq.size,
    kinds: { write: { ops: added, rate: (ran.size - WARM) / elapsed, latency_us: latency } } }
end

if IS_PRODUCER
  File.write(RECORD, '')
  worker = spawn('sidekiq', '-r', File.expand_path(__FILE__), '-q', NAME, '-c', '8', %i[out err] => "#{NAME}.log")
  begin
    report = measure(Float(ARGV[1]), ARGV[2]&.to_i)
  ensure
    Process.kill('TERM', worker)
    Process.wait(worker)
  end
  report[:errors] = File.read("#{NAME}.log").scan(/Redis::\w*Error/).size
  puts JSON.generate(report)
  exit (report[:errors] + report[:missing] + report[:wrong]).zero?
end
