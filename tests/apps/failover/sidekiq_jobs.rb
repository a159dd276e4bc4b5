# Follows the settings of the guide. apps.py says what it prints.
Redis.silence_deprecations = true if defined?(Redis.silence_deprecations)
Sidekiq.logger = Logger.new($stderr, level: :warn)
$stdout.sync = true

# Prints its number.
class Note
  include Sidekiq::Worker

  def perform(number)
    $stdout.write("ran #{number}\n")
  end
end

unless Sidekiq.server?
  1_000_000.times do |number|
    begin
      Note.perform_async(number)
      puts "ok #{number}"
    rescue Redis::BaseError => e
      puts "error #{number} #{e.inspect}"
    end
    sleep 0.05
  end
end
