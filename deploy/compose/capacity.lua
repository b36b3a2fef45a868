-- HAProxy derives its connection limit from the open files that Docker grants it. Only Lua can read the result.

local reserved_for_operators = 100

core.register_fetches("max_players", function()
    return core.get_info().Maxconn - reserved_for_operators
end)
