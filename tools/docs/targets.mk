docs: $(BUILD)/kvd $(BUILD)/kvctl $(BUILD)/redis_commands ## regenerate docs/reference from the tables in the code
	@sh tools/docs/generate $(BUILD) docs/reference
$(BUILD)/redis_commands: $(call obj,tools/docs/redis_commands.c) $(call libs,base)
	$(link)
e2e-built: $(BUILD)/redis_commands
.PHONY: docs
