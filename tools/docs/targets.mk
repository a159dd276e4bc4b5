docs: $(BUILD)/kvd $(BUILD)/kvctl $(BUILD)/redis_commands ## regenerate docs/reference, and the chart of the benchmarks
	@sh tools/docs/generate $(BUILD) docs/reference
	@chart=$$(tools/docs/chart.py docs/dev/benchmarks.md) && echo "$$chart" >docs/benchmarks.svg
$(BUILD)/redis_commands: $(call obj,tools/docs/redis_commands.c) $(call libs,base)
	$(link)
e2e-built: $(BUILD)/redis_commands
.PHONY: docs
